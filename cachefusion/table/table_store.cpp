#include "cachefusion/table/table_store.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/check.h"
#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

std::size_t BytesOfRow(const NewRow& row) {
  return row.bytes.size() + (row.chains.empty() ? 0 : row.chains.size_bytes() + kChainCountBytes);
}

void AppendNewVersion(const NewRow& row, const Writer& writer, std::string& bytes) {
  VersionHeader header{};
  header.creator = writer.word.bits();
  header.creator_command = writer.command;
  header.marks = row.chains.empty() ? 0 : kVersionHasChains;
  bytes.append(reinterpret_cast<const char*>(&header), kVersionHeaderBytes);
  bytes.append(row.bytes);
  if (!row.chains.empty()) {
    bytes.append(ChainList(row.chains));
  }
}

std::string NewVersion(const NewRow& row, const Writer& writer) {
  std::string bytes;
  bytes.reserve(kVersionHeaderBytes + BytesOfRow(row));
  AppendNewVersion(row, writer, bytes);
  return bytes;
}

Status CheckSize(const NewRow& row) {
  std::size_t row_bytes = BytesOfRow(row);
  if (row_bytes + kVersionHeaderBytes <= kMaxVersionBytes) {
    return Status::Ok();
  }
  return Status::Error("54000", "row is too big for a fusion table")
      .WithDetail("It has " + std::to_string(row_bytes) + " bytes, the maximum is " +
                  std::to_string(kMaxVersionBytes - kVersionHeaderBytes) + ".")
      .WithHint("Use a column storage other than PLAIN, or access method heap for the table.");
}

bool Borrows(std::span<const ChainLink> chains, const ChainLink& wanted) {
  return std::any_of(chains.begin(), chains.end(), [&](const ChainLink& chain) {
    return (chain.flags & kChainBorrowed) != 0 && chain.head == wanted.head &&
           chain.serial == wanted.serial;
  });
}

// Which chains of the version go on to the one with the list `heirs`; to none when it is empty.
void PassChainsOn(PageChange& change, SlotNumber slot, std::span<const ChainLink> heirs) {
  std::vector<ChainLink> chains = ChainsOf(VersionAt(change.page(), slot));
  for (std::size_t i = 0; i < chains.size(); ++i) {
    auto flags = static_cast<uint16_t>((chains[i].flags & ~kChainPassedOn) |
                                       (Borrows(heirs, chains[i]) ? kChainPassedOn : 0));
    if (flags != chains[i].flags) {
      SetChainFlags(change, slot, i, flags);
    }
  }
}

// What a new version borrows must be there to be borrowed.
Status CheckBorrowed(std::string_view version, std::span<const ChainLink> chains) {
  std::vector<ChainLink> there = ChainsOf(version);
  for (const ChainLink& chain : chains) {
    bool found = std::any_of(there.begin(), there.end(), [&](const ChainLink& other) {
      return other.head == chain.head && other.serial == chain.serial;
    });
    if ((chain.flags & kChainBorrowed) != 0 && !found) {
      return Status::Error(kErrDamaged,
                           "a row was to share a large value that its old version "
                           "does not have");
    }
  }
  return Status::Ok();
}

RowAddress Store(PageChange& change, uint32_t block, std::string_view version) {
  SlotNumber slot = InsertVersion(change, version);
  RowAddress at = RowAddress::Of(block, slot);
  SetNext(change, slot, at);
  return at;
}

void BeginWith(std::string& version, const Visibility::Hold& hold, bool hot) {
  VersionHeader header = HeaderOfVersion(version);
  header.remover = hold.word.bits();
  header.marks = (header.marks & kVersionHasChains) | hold.marks | (hot ? kVersionHeapOnly : 0);
  std::memcpy(version.data(), &header, kVersionHeaderBytes);
}

// The version at a place; empty, too, when the page holds no rows.
std::string_view VersionOn(const PageGuard& guard, SlotNumber slot) {
  return guard.header().kind == PageKind::kTable ? VersionAt(guard.page(), slot)
                                                 : std::string_view();
}

}  // namespace

Status TableStore::Full(uint32_t block) {
  std::size_t room = 0;
  {
    Result<PageGuard> guard = storage_.pages().Fetch({segment_, block}, LatchMode::kShared);
    if (!guard.ok()) {
      return guard.status();
    }
    room = guard.value().header().kind == PageKind::kTable ? RoomFor(guard.value().page()) : 0;
  }
  return space_.Note(block, room);
}

Result<uint32_t> TableStore::Place(std::size_t bytes, uint32_t avoid) {
  if (target_ != 0 && target_ != avoid) {
    return target_;
  }
  // A block that had no room is written down before it is looked for again, and the target is
  // forgotten: so each turn of a caller's loop tries another block, until one is added.
  uint32_t near = std::exchange(target_, 0);
  if (avoid != 0) {
    Status noted = Full(avoid);
    if (!noted.ok()) {
      return noted;
    }
  }
  Result<std::optional<uint32_t>> found = space_.Find(bytes, near, rotating_);
  if (!found.ok()) {
    return found.status();
  }
  if (found.value() && *found.value() != avoid) {
    target_ = *found.value();
    return target_;
  }
  Result<uint32_t> added = space_.Extend();
  target_ = added.ok() ? added.value() : 0;
  return added;
}

Result<RowAddress> TableStore::Insert(const NewRow& row, const Writer& writer,
                                      std::size_t reserve) {
  Status size = CheckSize(row);
  if (!size.ok()) {
    return size;
  }
  return Put(NewVersion(row, writer), writer, reserve);
}

Result<RowAddress> TableStore::InsertCopy(const NewRow& row, const VersionHeader& of,
                                          const Writer& writer) {
  Status size = CheckSize(row);
  if (!size.ok()) {
    return size;
  }
  std::string version = NewVersion(row, writer);
  VersionHeader header = of;
  header.marks = (of.marks & ~(kVersionHasChains | kVersionHeapOnly | kVersionHotUpdated)) |
                 (HeaderOfVersion(version).marks & kVersionHasChains);
  std::memcpy(version.data(), &header, kVersionHeaderBytes);
  return Put(version, writer, 0);
}

Status TableStore::Link(RowAddress address, RowAddress next) {
  Result<PageGuard> guard =
      storage_.pages().Fetch({segment_, address.block()}, LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  Mutation mutation(storage_.pages(), 0);
  SetNext(mutation.Change(guard.value()), address.slot, next);
  return mutation.Commit().status();
}

Result<PageGuard> TableStore::FetchWithRoom(std::size_t bytes, std::size_t reserve) {
  bytes = std::max(bytes, std::min(bytes + reserve, kMaxVersionBytes));
  uint32_t avoid = 0;
  for (;;) {
    Result<uint32_t> place = Place(bytes, avoid);
    if (!place.ok()) {
      return place.status();
    }
    Result<PageGuard> guard = all_visible().FetchForChange(place.value());
    if (!guard.ok()) {
      return guard;
    }
    if (guard.value().header().kind == PageKind::kTable && RoomFor(guard.value().page()) >= bytes) {
      target_ = place.value();
      return guard;
    }
    avoid = place.value();
  }
}

Result<RowAddress> TableStore::Put(std::string_view version, const Writer& writer,
                                   std::size_t reserve) {
  Result<PageGuard> guard = FetchWithRoom(version.size(), reserve);
  if (!guard.ok()) {
    return guard.status();
  }
  Mutation mutation(storage_.pages(), writer.word.bits());
  RowAddress at = Store(mutation.Change(guard.value()), guard.value().id().block, version);
  Status status = mutation.Commit().status();
  return status.ok() ? Result<RowAddress>(at) : status;
}

Status TableStore::InsertMany(std::span<const NewRow> rows, const Writer& writer, RowAddress* at,
                              std::size_t reserve) {
  std::size_t total = 0;
  for (const NewRow& row : rows) {
    Status size = CheckSize(row);
    if (!size.ok()) {
      return size;
    }
    total += kVersionHeaderBytes + BytesOfRow(row);
  }
  std::string bytes;
  bytes.reserve(total);  // so that the views stay valid
  std::vector<std::string_view> versions;
  versions.reserve(rows.size());
  for (const NewRow& row : rows) {
    const std::size_t begin = bytes.size();
    AppendNewVersion(row, writer, bytes);
    versions.push_back(std::string_view(bytes).substr(begin));
  }
  for (std::size_t done = 0; done < versions.size();) {
    Result<PageGuard> guard = FetchWithRoom(versions[done].size(), reserve);
    if (!guard.ok()) {
      return guard.status();
    }
    uint32_t block = guard.value().id().block;
    SlotNumber before = SlotCount(guard.value().page());
    Mutation mutation(storage_.pages(), writer.word.bits());
    PageChange& change = mutation.Change(guard.value());
    std::size_t count = AppendVersions(change, block, std::span(versions).subspan(done), reserve);
    for (std::size_t i = 0; i < count; ++i) {
      at[done + i] = RowAddress::Of(block, static_cast<SlotNumber>(before + i + 1));
    }
    if (count == 0) {
      at[done] = Store(change, block, versions[done]);  // in the slot of a removed one
      count = 1;
    }
    Status status = mutation.Commit().status();
    if (!status.ok()) {
      return status;
    }
    done += count;
  }
  return Status::Ok();
}

Result<Touch> TableStore::Look(const PageGuard& guard, RowAddress address, RowLock lock,
                               const Writer& writer, Visibility& visibility) {
  std::string_view bytes = VersionOn(guard, address.slot);
  return bytes.empty() ? Result<Touch>(Touch{TouchResult::kInvisible})
                       : visibility.MayTouch(HeaderOfVersion(bytes), address, lock, writer.command);
}

Result<Replaced> TableStore::Replace(RowAddress address, const NewRow& row, RowLock lock,
                                     const Writer& writer, Visibility& visibility) {
  Status size = CheckSize(row);
  if (!size.ok()) {
    return size;
  }
  PGQUORUM_CHECK(lock == RowLock::kUpdate || lock == RowLock::kNoKeyUpdate);
  std::string version = NewVersion(row, writer);
  uint32_t key = lock == RowLock::kUpdate ? uint32_t{kMarkKeyChanged} : 0U;
  uint32_t home = address.block();
  uint32_t other = home;  // where the new version goes
  uint32_t avoid = 0;
  std::size_t pruned = 0;
  for (;;) {
    PageGuard guards[2];
    bool two = other != home;
    if (Status fetched = all_visible().FetchForChange(home, other, guards); !fetched.ok()) {
      return fetched;
    }
    PageGuard& old_page = guards[two && home > other ? 1 : 0];
    PageGuard& new_page = guards[two && home < other ? 1 : 0];
    Result<Touch> touch = Look(old_page, address, lock, writer, visibility);
    if (!touch.ok()) {
      return touch.status();
    }
    if (touch.value().result != TouchResult::kOk) {
      return Replaced{touch.value(), {}};
    }
    Status borrowed = CheckBorrowed(VersionAt(old_page.page(), address.slot), row.chains);
    if (!borrowed.ok()) {
      return borrowed;
    }
    if (avoid == 0 && RoomFor(old_page.page()) < version.size()) {
      Result<std::size_t> removed = PruneForUpdate(old_page, visibility);
      if (!removed.ok()) {
        return removed.status();
      }
      pruned = removed.value();
    }
    if (new_page.header().kind == PageKind::kTable && RoomFor(new_page.page()) >= version.size()) {
      const VersionHeader old = HeaderOfVersion(VersionAt(old_page.page(), address.slot));
      Result<Visibility::Hold> hold = visibility.HoldWith(old, {writer.word, lock, true});
      Result<Visibility::Hold> others = visibility.HoldOfOthers(old);
      if (!hold.ok() || !others.ok()) {
        return hold.ok() ? others.status() : hold.status();
      }
      const bool hot = row.same_keys && !two;
      BeginWith(version, others.value(), hot);
      Mutation mutation(storage_.pages(), writer.word.bits());
      RowAddress at = Store(mutation.Change(new_page), new_page.id().block, version);
      SetRemover(mutation.Change(old_page), address.slot, hold.value().word.bits(), writer.command,
                 hold.value().marks | key | (hot ? kVersionHotUpdated : 0), at);
      PassChainsOn(mutation.Change(old_page), address.slot, row.chains);
      Status status = mutation.Commit().status();
      if (two) {
        target_ = other;
      }
      return status.ok() ? Result<Replaced>(Replaced{touch.value(), at, hot, pruned}) : status;
    }
    guards[1].Release();
    guards[0].Release();
    avoid = other;
    Result<uint32_t> place = Place(version.size(), avoid);
    if (!place.ok()) {
      return place.status();
    }
    other = place.value();
  }
}

Result<Touch> TableStore::Remove(RowAddress address, const Writer& writer, Visibility& visibility,
                                 bool moved) {
  Result<PageGuard> guard = all_visible().FetchForChange(address.block());
  if (!guard.ok()) {
    return guard.status();
  }
  Result<Touch> touch = Look(guard.value(), address, RowLock::kUpdate, writer, visibility);
  if (!touch.ok() || touch.value().result != TouchResult::kOk) {
    return touch;
  }
  Result<Visibility::Hold> hold =
      visibility.HoldWith(HeaderOfVersion(VersionAt(guard.value().page(), address.slot)),
                          {writer.word, RowLock::kUpdate, true});
  if (!hold.ok()) {
    return hold.status();
  }
  uint32_t marks =
      hold.value().marks | uint32_t{kMarkKeyChanged} | (moved ? uint32_t{kMarkMoved} : 0U);
  Mutation mutation(storage_.pages(), writer.word.bits());
  SetRemover(mutation.Change(guard.value()), address.slot, hold.value().word.bits(), writer.command,
             marks, address);
  PassChainsOn(mutation.Change(guard.value()), address.slot, {});
  Status status = mutation.Commit().status();
  return status.ok() ? touch : status;
}

Status TableStore::TakeBack(RowAddress address, const Writer& writer) {
  Result<PageGuard> guard =
      storage_.pages().Fetch({segment_, address.block()}, LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  std::string_view bytes = VersionOn(guard.value(), address.slot);
  PGQUORUM_CHECK(!bytes.empty() && CreatorOf(HeaderOfVersion(bytes)) == writer.word);
  Mutation mutation(storage_.pages(), writer.word.bits());
  SetRemover(mutation.Change(guard.value()), address.slot, writer.word.bits(),
             HeaderOfVersion(bytes).creator_command,
             static_cast<uint32_t>(RowLock::kUpdate) | uint32_t{kMarkKeyChanged}, address);
  return mutation.Commit().status();
}

Result<Touch> TableStore::LockOne(RowAddress address, const VersionHeader* before, RowLock lock,
                                  const Writer& writer, Visibility& visibility,
                                  VersionHeader& version) {
  Result<PageGuard> guard = space_.Fetch(address.block(), LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  std::string_view bytes = VersionOn(guard.value(), address.slot);
  if (bytes.empty()) {
    return Touch{TouchResult::kInvisible};
  }
  version = HeaderOfVersion(bytes);
  if (before != nullptr) {
    Result<bool> follows = visibility.Follows(*before, version);
    if (!follows.ok() || !follows.value()) {
      return follows.ok() ? Result<Touch>(Touch{TouchResult::kInvisible}) : follows.status();
    }
  }
  Result<Touch> touch = before == nullptr
                            ? visibility.MayTouch(version, address, lock, writer.command)
                            : visibility.MeetHolders(version, address, lock, 0);
  if (!touch.ok() || touch.value().result != TouchResult::kOk || touch.value().held) {
    return touch;
  }
  Result<Visibility::Hold> hold = visibility.HoldWith(version, {writer.word, lock, false});
  if (!hold.ok()) {
    return hold.status();
  }
  if (hold.value().word == RemoverOf(version) && hold.value().marks == version.marks) {
    return touch;
  }
  if ((hold.value().marks & kMarkLockOnly) != 0) {
    version.next = address;  // of a replacement that was rolled back nothing is left
    version.remover_command = writer.command;
  }
  Mutation mutation(storage_.pages(), writer.word.bits());
  SetRemover(mutation.Change(guard.value()), address.slot, hold.value().word.bits(),
             version.remover_command, hold.value().marks, version.next);
  Status status = mutation.Commit().status();
  return status.ok() ? touch : status;
}

Result<Touch> TableStore::Lock(RowAddress address, RowLock lock, const Writer& writer,
                               Visibility& visibility) {
  VersionHeader version{};
  Result<Touch> touch = LockOne(address, nullptr, lock, writer, visibility, version);
  if (!touch.ok() || touch.value().result != TouchResult::kOk) {
    return touch;
  }
  // Behind a replacement that the lock does not hinder there are other versions.
  for (RowAddress at = address; version.next != at;) {
    const VersionHeader before = version;
    at = version.next;
    Result<Touch> behind = LockOne(at, &before, lock, writer, visibility, version);
    if (!behind.ok()) {
      return behind;
    }
    switch (behind.value().result) {
      case TouchResult::kInvisible:  // the end of the chain
        return touch;
      case TouchResult::kOk:
      case TouchResult::kOwnCommand:  // changed by this transaction
        break;
      case TouchResult::kRemoved:
        // A row that went to another table is not gone: who follows it to there finds out.
        behind.value().result =
            (version.marks & kMarkMoved) != 0 ? TouchResult::kReplaced : TouchResult::kRemoved;
        return behind;
      default:
        return behind;
    }
  }
  return touch;
}

Result<bool> TableStore::ReadPage(uint32_t block, char* copy, ScanFrames* scan,
                                  ForwardScan* forward) {
  if (forward != nullptr) {
    storage_.pages().ReadAhead({segment_, block}, *forward, scan);
  }
  Result<PageGuard> guard = space_.Fetch(block, LatchMode::kShared, scan);
  if (!guard.ok()) {
    return guard.status();
  }
  if (guard.value().header().kind != PageKind::kTable) {
    return false;
  }
  std::memcpy(copy, guard.value().page(), kPageBytes);
  return true;
}

Result<std::string> TableStore::ReadVersion(RowAddress address, std::string memory) {
  Result<PageGuard> guard = space_.Fetch(address.block(), LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  memory.assign(VersionOn(guard.value(), address.slot));
  return memory;
}

Status TableStore::ReadHotChain(RowAddress root, HotChainCopy& copy) {
  Result<PageGuard> guard = space_.Fetch(root.block(), LatchMode::kShared);
  if (guard.ok()) {
    const bool rows = guard.value().header().kind == PageKind::kTable;
    copy.Assign(rows ? guard.value().page() : nullptr, root.slot);
  }
  return guard.status();
}

}  // namespace pgquorum::fusion
