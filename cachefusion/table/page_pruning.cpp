#include "cachefusion/table/page_pruning.h"

#include <algorithm>

#include "cachefusion/page/hot_chain.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

struct OwnValues {
  std::vector<ChainLink> links;
  bool in_use = false;
};

// Of a dead version. One that never was takes along what came with it; one that was replaced, what
// its successor did not get. The horizon protects the values of the second kind alone.
Result<OwnValues> OwnValuesOf(std::string_view version, Visibility& visibility) {
  OwnValues own = {ChainsOf(version)};
  if (own.links.empty()) {
    return own;
  }
  const VersionHeader header = HeaderOfVersion(version);
  const Result<Visibility::Stamps> stamps = visibility.StampsOf(header);
  if (!stamps.ok()) {
    return stamps.status();
  }
  const bool aborted = stamps.value().creator.never();
  const uint16_t shared = aborted ? kChainBorrowed : kChainPassedOn;
  std::erase_if(own.links, [shared](const ChainLink& link) { return (link.flags & shared) != 0; });
  own.in_use = aborted && visibility.MayStillBeRead(CreatorOf(header));
  return own;
}

Result<bool> IsRemovable(std::string_view version, Scn horizon, Visibility& visibility,
                         std::span<const ChainLink> freed) {
  Result<bool> dead = visibility.IsDead(HeaderOfVersion(version), horizon);
  if (!dead.ok() || !dead.value()) {
    return dead;
  }
  const Result<OwnValues> own = OwnValuesOf(version, visibility);
  if (!own.ok()) {
    return own.status();
  }
  return std::ranges::all_of(own.value().links, [freed](const ChainLink& link) {
    return std::ranges::any_of(freed, [&link](const ChainLink& other) {
      return other.head == link.head && other.serial == link.serial;
    });
  });
}

bool WasChanged(const VersionHeader& header) {
  return (header.remover != 0 && !OnlyLocked(header)) || (header.marks & kVersionHeapOnly) != 0;
}

}  // namespace

Status AddValuesToFree(std::string_view version, Scn horizon, Visibility& visibility,
                       std::vector<ChainLink>& values) {
  if (ChainListBytes(version) == 0) {
    return Status::Ok();
  }
  const Result<bool> dead = visibility.IsDead(HeaderOfVersion(version), horizon);
  if (!dead.ok() || !dead.value()) {
    return dead.status();
  }
  const Result<OwnValues> own = OwnValuesOf(version, visibility);
  if (own.ok() && !own.value().in_use) {
    values.insert(values.end(), own.value().links.begin(), own.value().links.end());
  }
  return own.status();
}

Status PagePruning::Plan(const char* page, Depth depth, Scn horizon, Visibility& visibility,
                         std::span<const ChainLink> freed) {
  for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
    const std::string_view version = VersionAt(page, slot);
    if (version.empty() ||
        (depth == Depth::kChangedRows && !WasChanged(HeaderOfVersion(version)))) {
      continue;
    }
    const Result<bool> removable = IsRemovable(version, horizon, visibility, freed);
    if (!removable.ok()) {
      return removable.status();
    }
    gone_[slot] = removable.value();
  }
  // A chain shrinks at its ends only: a version between two that stay is their link.
  const auto stays = [this](SlotNumber slot) { return !gone_[slot]; };
  for (SlotNumber root = 1; root <= SlotCount(page) && gone_.any(); ++root) {
    const HotChain chain(page, root);
    const std::span<const SlotNumber> members = chain.members();
    const auto end = std::find_if(members.rbegin(), members.rend(), stays).base();
    for (auto member = std::find_if(members.begin(), end, stays); member != end; ++member) {
      gone_[*member] = false;
    }
  }
  return Status::Ok();
}

void PagePruning::Apply(PageChange& change, uint32_t block) const {
  const char* page = change.page();
  std::vector<SlotNumber> heap_only;
  for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
    const std::string_view version = VersionAt(page, slot);
    if (version.empty() ? gone_[RedirectOf(page, slot)] : gone_[slot] && IsRoot(page, slot)) {
      const HotChain chain(page, slot);
      const auto first = std::ranges::find_if(chain.members(), [&](auto m) { return !gone_[m]; });
      Redirect(change, slot, first == chain.members().end() ? SlotNumber{0} : *first);
    } else if (gone_[slot]) {
      heap_only.push_back(slot);
    } else if (!version.empty() && gone_[NextMember(page, slot)]) {
      const VersionHeader header = HeaderOfVersion(version);
      SetRemover(change, slot, header.remover, header.remover_command,
                 header.marks & ~kVersionHotUpdated, RowAddress::Of(block, slot));
    }
  }
  RemoveVersions(change, heap_only);
  Compact(change);
}

}  // namespace pgquorum::fusion
