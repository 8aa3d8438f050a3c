// Throwing away what nobody sees, and stamping what has been decided.
#include <utility>
#include <vector>

#include "cachefusion/table/page_pruning.h"
#include "cachefusion/table/stamping.h"
#include "cachefusion/table/table_store.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

Result<std::size_t> Prune(Cache& pages, PageGuard& guard, PagePruning::Depth depth, Scn horizon,
                          Visibility& visibility, std::span<const ChainLink> freed) {
  PagePruning pruning;
  Status status = pruning.Plan(guard.page(), depth, horizon, visibility, freed);
  if (status.ok() && pruning.removed() != 0) {
    Mutation mutation(pages, 0);
    pruning.Apply(mutation.Change(guard), guard.id().block);
    status = mutation.Commit().status();
  }
  return status.ok() ? Result<std::size_t>(pruning.removed()) : status;
}

}  // namespace

Result<std::size_t> TableStore::PruneForUpdate(PageGuard& guard, Visibility& visibility) {
  return Prune(storage_.pages(), guard, PagePruning::Depth::kChangedRows, visibility.Horizon(),
               visibility, {});
}

Result<PageCounts> TableStore::CollectDead(uint32_t block, Scn horizon, Visibility& visibility,
                                           std::span<const ChainLink> freed,
                                           std::vector<RowAddress>& dead) {
  Result<PageGuard> guard = space_.Fetch(block, LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  if (guard.value().header().kind != PageKind::kTable) {
    Status status = guard.value().header().kind == PageKind::kOverflow
                        ? CollectOverflow(std::move(guard).value(), visibility)
                        : Status::Ok();
    return status.ok() ? Result<PageCounts>(PageCounts()) : status;
  }
  Result<std::size_t> removed = Prune(storage_.pages(), guard.value(), PagePruning::Depth::kAllRows,
                                      horizon, visibility, freed);
  Status status =
      removed.ok() ? StampPage(storage_.pages(), guard.value(), visibility) : removed.status();
  if (!status.ok()) {
    return status;
  }
  const char* page = guard.value().page();
  PageCounts counts = {removed.value()};
  for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
    counts.kept += StateOfSlot(page, slot) == SlotState::kVersion ? 1 : 0;
    if (StateOfSlot(page, slot) == SlotState::kDead) {
      dead.push_back(RowAddress::Of(block, slot));
    }
  }
  const std::size_t room = RoomFor(page);
  guard.value().Release();
  status = space_.Note(block, room);
  return status.ok() ? Result<PageCounts>(counts) : status;
}

// The pages of a chain are given back one by one when their creator aborted: whatever refers to the
// chain aborted with him. Another creator is not stamped: nobody else asks for him, and it would
// write every large value once more.
Status TableStore::CollectOverflow(PageGuard guard, Visibility& visibility) {
  uint32_t block = guard.id().block;
  VersionHeader made{};
  made.creator = OverflowOn(guard.page()).creator;
  Result<Visibility::Stamps> stamps = visibility.StampsOf(made);
  if (!stamps.ok() || !stamps.value().creator.never() ||
      visibility.MayStillBeRead(CreatorOf(made))) {
    return stamps.status();
  }
  std::size_t room = 0;
  {
    Mutation mutation(storage_.pages(), 0);
    PageChange& change = mutation.Change(guard);
    change.Format(PageKind::kTable);
    room = RoomFor(change.page());
    Status status = mutation.Commit().status();
    if (!status.ok()) {
      return status;
    }
  }
  guard.Release();
  return space_.Note(block, room);
}

Status TableStore::ChainsToFree(uint32_t block, Scn horizon, Visibility& visibility,
                                std::vector<ChainLink>& chains) {
  Result<PageGuard> guard = storage_.pages().Fetch({segment_, block}, LatchMode::kShared);
  if (!guard.ok() || guard.value().header().kind != PageKind::kTable) {
    return guard.status();
  }
  Status status = Status::Ok();
  for (SlotNumber slot = 1; slot <= SlotCount(guard.value().page()) && status.ok(); ++slot) {
    if (std::string_view version = VersionAt(guard.value().page(), slot); !version.empty()) {
      status = AddValuesToFree(version, horizon, visibility, chains);
    }
  }
  return status;
}

Status TableStore::RemoveDead(uint32_t block, const std::vector<SlotNumber>& slots) {
  std::size_t room;
  {
    Result<PageGuard> guard = storage_.pages().Fetch({segment_, block}, LatchMode::kExclusive);
    if (!guard.ok()) {
      return guard.status();
    }
    Mutation mutation(storage_.pages(), 0);
    PageChange& change = mutation.Change(guard.value());
    RemoveVersions(change, slots);
    if (HoldsNoVersion(change.page())) {
      change.Format(PageKind::kTable);  // without slots: it may hold a large value's bytes next
    }
    room = RoomFor(change.page());
    Status status = mutation.Commit().status();
    if (!status.ok()) {
      return status;
    }
  }
  return space_.Note(block, room);
}

}  // namespace pgquorum::fusion
