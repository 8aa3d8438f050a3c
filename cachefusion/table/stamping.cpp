#include "cachefusion/table/stamping.h"

#include <utility>
#include <vector>

#include "cachefusion/page/overflow_page.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// An aborted creator keeps its word while that says that its large values may still be read.
Result<Visibility::Stamps> StampsFor(const VersionHeader& version, Visibility& visibility) {
  Result<Visibility::Stamps> stamps = visibility.StampsOf(version);
  if (stamps.ok() && stamps.value().creator.never() &&
      visibility.MayStillBeRead(CreatorOf(version))) {
    return Visibility::Stamps{CreatorOf(version), RemoverOf(version)};
  }
  return stamps;
}

void Stamp(PageChange& change, RowAddress at, const Visibility::Stamps& stamps) {
  const VersionHeader header = HeaderOfVersion(VersionAt(change.page(), at.slot));
  if (stamps.creator != CreatorOf(header)) {
    SetCreator(change, at.slot, stamps.creator.bits());
  }
  if (stamps.remover == RemoverOf(header)) {
    return;
  }
  if (stamps.remover.none()) {
    // Its remover was rolled back, and its lockers have ended.
    SetRemover(change, at.slot, 0, 0, 0, at);
  } else {
    SetRemover(change, at.slot, stamps.remover.bits(), header.remover_command, header.marks,
               header.next);
  }
}

Status StampVersions(Cache& pages, PageGuard& guard, Visibility& visibility) {
  std::vector<std::pair<SlotNumber, Visibility::Stamps>> changes;
  for (SlotNumber slot = 1; slot <= SlotCount(guard.page()); ++slot) {
    const std::string_view bytes = VersionAt(guard.page(), slot);
    if (bytes.empty()) {
      continue;
    }
    const VersionHeader header = HeaderOfVersion(bytes);
    const Result<Visibility::Stamps> stamps = StampsFor(header, visibility);
    if (!stamps.ok()) {
      return stamps.status();
    }
    if (stamps.value().creator != CreatorOf(header) ||
        stamps.value().remover != RemoverOf(header)) {
      changes.emplace_back(slot, stamps.value());
    }
  }
  if (changes.empty()) {
    return Status::Ok();
  }
  Mutation mutation(pages, 0);
  PageChange& change = mutation.Change(guard);
  for (const auto& [slot, stamps] : changes) {
    Stamp(change, RowAddress::Of(guard.id().block, slot), stamps);
  }
  return mutation.Commit().status();
}

Status StampOverflow(Cache& pages, PageGuard& guard, Visibility& visibility) {
  VersionHeader made{};
  made.creator = OverflowOn(guard.page()).creator;
  const Result<Visibility::Stamps> stamps = StampsFor(made, visibility);
  if (!stamps.ok() || stamps.value().creator == CreatorOf(made)) {
    return stamps.status();
  }
  Mutation mutation(pages, 0);
  SetOverflowCreator(mutation.Change(guard), stamps.value().creator.bits());
  return mutation.Commit().status();
}

}  // namespace

Status StampPage(Cache& pages, PageGuard& guard, Visibility& visibility) {
  switch (guard.header().kind) {
    case PageKind::kTable:
      return StampVersions(pages, guard, visibility);
    case PageKind::kOverflow:
      return StampOverflow(pages, guard, visibility);
    default:
      return Status::Ok();
  }
}

Result<VersionHeader> Stamped(VersionHeader version, Visibility& visibility) {
  const Result<Visibility::Stamps> stamps = StampsFor(version, visibility);
  if (!stamps.ok()) {
    return stamps.status();
  }
  version.creator = stamps.value().creator.bits();
  version.remover = stamps.value().remover.bits();
  if (stamps.value().remover.none()) {
    version.remover_command = 0;
    version.marks &= kLastingMarks;
  }
  return version;
}

}  // namespace pgquorum::fusion
