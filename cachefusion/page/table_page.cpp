#include "cachefusion/page/table_page.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "base/check.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

struct Slot {
  uint16_t offset;  // 0: no version
  uint16_t length;  // without a version: 0 if unused, kDeadSlot, or the slot that it redirects to

  bool unused() const { return offset == 0 && length == 0; }
};
static_assert(sizeof(Slot) == 4);

constexpr std::size_t kAlignment = 8;
constexpr uint16_t kDeadSlot = UINT16_MAX;

std::size_t Aligned(std::size_t length) {
  return (length + kAlignment - 1) / kAlignment * kAlignment;
}

std::size_t SlotOffset(SlotNumber slot) {
  return kPageHeaderBytes + (std::size_t{slot} - 1) * sizeof(Slot);
}

const Slot* Slots(const char* page) {
  return reinterpret_cast<const Slot*>(page + kPageHeaderBytes);
}

const Slot& SlotAt(const char* page, SlotNumber slot) {
  PGQUORUM_CHECK(slot >= 1 && slot <= SlotCount(page));
  return Slots(page)[slot - 1];
}

// Asked before ChainListBytes, which takes it for granted.
bool ChainListFits(std::string_view version) {
  if ((HeaderOfVersion(version).marks & kVersionHasChains) == 0) {
    return true;
  }
  std::size_t room = version.size() - kVersionHeaderBytes;
  uint16_t count = 0;
  if (room < kChainCountBytes) {
    return false;
  }
  std::memcpy(&count, version.data() + version.size() - kChainCountBytes, sizeof(count));
  return count > 0 && count * sizeof(ChainLink) <= room - kChainCountBytes;
}

SlotNumber FirstUnused(const char* page) {
  SlotNumber count = SlotCount(page);
  for (SlotNumber i = 0; i < count; ++i) {
    if (Slots(page)[i].unused()) {
      return static_cast<SlotNumber>(i + 1);
    }
  }
  return 0;
}

std::size_t RoomIn(const char* page, std::size_t free_bytes) {
  bool reuse = FirstUnused(page) != 0;
  if (!reuse && SlotCount(page) == kMaxSlots) {
    return 0;
  }
  std::size_t slot_bytes = reuse ? 0 : sizeof(Slot);
  // Rounded down: versions are aligned.
  return free_bytes <= slot_bytes ? 0 : (free_bytes - slot_bytes) / kAlignment * kAlignment;
}

}  // namespace

SlotNumber SlotCount(const char* page) {
  return static_cast<SlotNumber>((HeaderOf(page).lower - kPageHeaderBytes) / sizeof(Slot));
}

std::string_view VersionAt(const char* page, SlotNumber slot) {
  if (slot == 0 || slot > SlotCount(page)) {
    return {};
  }
  const Slot& found = Slots(page)[slot - 1];
  return found.offset == 0 ? std::string_view()
                           : std::string_view(page + found.offset, found.length);
}

SlotState StateOfSlot(const char* page, SlotNumber slot) {
  if (slot == 0 || slot > SlotCount(page) || Slots(page)[slot - 1].unused()) {
    return SlotState::kUnused;
  }
  const Slot& found = Slots(page)[slot - 1];
  if (found.offset != 0) {
    return SlotState::kVersion;
  }
  return found.length <= kMaxSlots ? SlotState::kRedirect : SlotState::kDead;
}

SlotNumber RedirectOf(const char* page, SlotNumber slot) {
  return StateOfSlot(page, slot) == SlotState::kRedirect ? Slots(page)[slot - 1].length
                                                         : SlotNumber{0};
}

VersionHeader HeaderOfVersion(std::string_view version) {
  PGQUORUM_CHECK(version.size() >= kVersionHeaderBytes);
  VersionHeader header{};
  std::memcpy(static_cast<void*>(&header), version.data(), kVersionHeaderBytes);
  return header;
}

std::size_t ChainListBytes(std::string_view version) {
  if ((HeaderOfVersion(version).marks & kVersionHasChains) == 0) {
    return 0;
  }
  uint16_t count = 0;
  std::memcpy(&count, version.data() + version.size() - kChainCountBytes, sizeof(count));
  std::size_t bytes = count * sizeof(ChainLink) + kChainCountBytes;
  PGQUORUM_CHECK(bytes <= version.size() - kVersionHeaderBytes);
  return bytes;
}

std::vector<ChainLink> ChainsOf(std::string_view version) {
  std::size_t bytes = ChainListBytes(version);
  std::vector<ChainLink> chains(bytes / sizeof(ChainLink));
  if (!chains.empty()) {
    std::memcpy(chains.data(), version.data() + version.size() - bytes,
                chains.size() * sizeof(ChainLink));
  }
  return chains;
}

std::string ChainList(std::span<const ChainLink> chains) {
  std::string bytes(reinterpret_cast<const char*>(chains.data()), chains.size_bytes());
  auto count = static_cast<uint16_t>(chains.size());
  bytes.append(reinterpret_cast<const char*>(&count), sizeof(count));
  return bytes;
}

void SetChainFlags(PageChange& change, SlotNumber slot, std::size_t index, uint16_t flags) {
  const Slot& found = SlotAt(change.page(), slot);
  std::size_t bytes = ChainListBytes(VersionAt(change.page(), slot));
  PGQUORUM_CHECK((index + 1) * sizeof(ChainLink) <= bytes);
  change.Put(
      found.offset + found.length - bytes + index * sizeof(ChainLink) + offsetof(ChainLink, flags),
      flags);
}

bool HoldsNoVersion(const char* page) {
  const Slot* slots = Slots(page);
  return std::all_of(slots, slots + SlotCount(page),
                     [](const Slot& slot) { return slot.unused(); });
}

std::size_t RoomFor(const char* page) {
  return RoomIn(page, std::size_t{HeaderOf(page).upper} - HeaderOf(page).lower);
}

std::size_t RoomAfterCompaction(const char* page) {
  std::size_t used = 0;
  for (SlotNumber i = 0; i < SlotCount(page); ++i) {
    used += Slots(page)[i].offset == 0 ? 0 : Aligned(Slots(page)[i].length);
  }
  return RoomIn(page, std::size_t{HeaderOf(page).special} - HeaderOf(page).lower - used);
}

SlotNumber InsertVersion(PageChange& change, std::string_view version) {
  const char* page = change.page();
  PGQUORUM_CHECK(version.size() >= kVersionHeaderBytes && version.size() <= RoomFor(page));
  SlotNumber slot = FirstUnused(page);
  if (slot == 0) {
    slot = static_cast<SlotNumber>(SlotCount(page) + 1);
    change.SetLower(HeaderOf(page).lower + sizeof(Slot));
  }
  std::size_t offset = HeaderOf(page).upper - Aligned(version.size());
  change.SetUpper(offset);
  change.Write(offset, version);
  change.Put(SlotOffset(slot),
             Slot{static_cast<uint16_t>(offset), static_cast<uint16_t>(version.size())});
  return slot;
}

std::size_t AppendVersions(PageChange& change, uint32_t block,
                           std::span<const std::string_view> versions, std::size_t reserve) {
  const PageHeader& header = change.header();
  const SlotNumber before = SlotCount(change.page());
  const std::size_t upper = header.upper;
  const std::size_t room = upper - header.lower;
  std::size_t count = 0;
  std::size_t bytes = 0;
  while (count < versions.size() && before + count < kMaxSlots &&
         bytes + Aligned(versions[count].size()) + (count + 1) * sizeof(Slot) + reserve <= room) {
    bytes += Aligned(versions[count++].size());
  }
  if (count == 0) {
    return 0;
  }
  std::string stored(bytes, '\0');
  std::array<Slot, kMaxSlots> slots{};
  std::size_t at = bytes;  // downwards, as they would come one by one
  for (std::size_t i = 0; i < count; ++i) {
    PGQUORUM_CHECK(versions[i].size() >= kVersionHeaderBytes);
    at -= Aligned(versions[i].size());
    RowAddress own = RowAddress::Of(block, static_cast<SlotNumber>(before + i + 1));
    std::memcpy(stored.data() + at, versions[i].data(), versions[i].size());
    std::memcpy(stored.data() + at + offsetof(VersionHeader, next), &own, sizeof(own));
    slots[i] = {static_cast<uint16_t>(upper - bytes + at),
                static_cast<uint16_t>(versions[i].size())};
  }
  change.SetLower(header.lower + count * sizeof(Slot));
  change.SetUpper(upper - bytes);
  change.Write(upper - bytes, stored);
  change.Write(SlotOffset(static_cast<SlotNumber>(before + 1)),
               std::string_view(reinterpret_cast<const char*>(slots.data()), count * sizeof(Slot)));
  return count;
}

void SetRemover(PageChange& change, SlotNumber slot, uint64_t remover, uint32_t command,
                uint32_t marks, RowAddress next) {
  std::size_t at = SlotAt(change.page(), slot).offset;
  PGQUORUM_CHECK(at != 0);
  uint32_t kept = HeaderOfVersion(VersionAt(change.page(), slot)).marks;
  change.Put(at + offsetof(VersionHeader, remover), remover);
  struct Tail {
    uint32_t command;
    uint32_t marks;
    RowAddress next;
  } tail{command, (marks & ~kLastingMarks) | (kept & kLastingMarks), next};
  change.Write(at + offsetof(VersionHeader, remover_command),
               std::string_view(reinterpret_cast<const char*>(&tail), 8 + sizeof(RowAddress)));
}

void SetCreator(PageChange& change, SlotNumber slot, uint64_t creator) {
  std::size_t at = SlotAt(change.page(), slot).offset;
  PGQUORUM_CHECK(at != 0);
  change.Put(at + offsetof(VersionHeader, creator), creator);
}

void SetNext(PageChange& change, SlotNumber slot, RowAddress next) {
  std::size_t at = SlotAt(change.page(), slot).offset;
  PGQUORUM_CHECK(at != 0);
  change.Put(at + offsetof(VersionHeader, next), next);
}

void RemoveVersions(PageChange& change, std::span<const SlotNumber> slots) {
  for (SlotNumber slot : slots) {
    PGQUORUM_CHECK(!SlotAt(change.page(), slot).unused());
    change.Put(SlotOffset(slot), Slot{0, 0});
  }
}

void Redirect(PageChange& change, SlotNumber slot, SlotNumber target) {
  PGQUORUM_CHECK(!SlotAt(change.page(), slot).unused());
  change.Put(SlotOffset(slot), Slot{0, target != 0 ? target : kDeadSlot});
}

void Compact(PageChange& change) {
  const char* page = change.page();
  const SlotNumber count = SlotCount(page);
  std::array<Slot, kMaxSlots> slots{};
  std::copy_n(Slots(page), count, slots.begin());
  // By offset, which is a multiple of kAlignment: a sort without comparisons.
  std::array<uint8_t, kPageBytes / kAlignment> slot_at{};
  for (SlotNumber i = 0; i < count; ++i) {
    slot_at[slots[i].offset / kAlignment] = static_cast<uint8_t>(i + 1);
  }
  // From the page's end downwards, so that no move runs over a version that has not moved yet.
  // Neighbours move together: the `run` bytes that will begin at `end` move up by `shift`.
  std::size_t end = HeaderOf(page).special;
  std::size_t run = 0;
  std::size_t shift = 0;
  const auto move_run = [&] {
    if (shift != 0) {
      change.Move(end, end - shift, run);
    }
    run = 0;
  };
  for (std::size_t place = slot_at.size() - 1; place > 0; --place) {
    if (slot_at[place] == 0) {
      continue;
    }
    Slot& slot = slots[slot_at[place] - 1U];
    const std::size_t length = Aligned(slot.length);
    if (end - length - slot.offset != shift) {
      move_run();
      shift = end - length - slot.offset;
    }
    end -= length;
    run += length;
    slot.offset = static_cast<uint16_t>(end);
  }
  move_run();
  if (shift != 0) {
    change.Write(SlotOffset(1),
                 {reinterpret_cast<const char*>(slots.data()), count * sizeof(Slot)});
  }
  change.SetUpper(end);
}

std::string_view FindTablePageFault(const char* page) {
  const PageHeader& header = HeaderOf(page);
  if (header.kind != PageKind::kTable) {
    return "not a table page";
  }
  if (header.lower < kPageHeaderBytes || header.lower > header.upper ||
      header.upper > header.special || header.special > kPageBytes) {
    return "free space out of bounds";
  }
  if ((header.lower - kPageHeaderBytes) % sizeof(Slot) != 0 || SlotCount(page) > kMaxSlots) {
    return "wrong number of slots";
  }
  std::array<Slot, kMaxSlots> used{};
  std::size_t count = 0;
  for (SlotNumber i = 0; i < SlotCount(page); ++i) {
    const Slot& slot = Slots(page)[i];
    if (slot.offset == 0) {
      continue;
    }
    if (slot.offset % kAlignment != 0 || slot.offset < header.upper ||
        slot.length < kVersionHeaderBytes || slot.offset + slot.length > header.special) {
      return "slot out of bounds";
    }
    if (!ChainListFits(std::string_view(page + slot.offset, slot.length))) {
      return "list of chains out of bounds";
    }
    used[count++] = slot;
  }
  std::sort(used.begin(), used.begin() + static_cast<std::ptrdiff_t>(count),
            [](const Slot& a, const Slot& b) { return a.offset < b.offset; });
  for (std::size_t i = 1; i < count; ++i) {
    if (used[i - 1].offset + used[i - 1].length > used[i].offset) {
      return "versions overlap";
    }
  }
  return {};
}

}  // namespace pgquorum::fusion
