#include "extension/sharding/standby/publisher.h"

#include "extension/sharding/commit_position.h"
#include "extension/sharding/workers/worker.h"
#include "pgcommon/ask.h"
#include "pgcommon/shmem.h"

extern "C" {
#include "utils/inval.h"
#include "utils/timestamp.h"
}

#include <cinttypes>
#include <sstream>

namespace pgquorum::sharding {
namespace {

void WriteVersion(int group, const PublishedVersion& row) {
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.publish_version(%d, %" PRId64 ", %" PRId64
                              ", %" PRIu64 ", %" PRIu64 ", %" PRIu64 ")",
                              group, static_cast<int64>(shmem::Attach()->gate.epoch_generation),
                              static_cast<int64>(row.coordinator), row.epoch, row.timeline,
                              row.version));
  CacheInvalidateRelcacheByRelid(Announcements::kRelation);
}

bool ExcludeChanges(ChangeReach reach) {
  const LOCKTAG tag = CatalogChangeTag(reach);
  return LockAcquire(&tag, ShareLock, false, true) != LOCKACQUIRE_NOT_AVAIL;
}

}  // namespace

void VersionPublisher::RunRound(GroupSet groups) {
  bool updated = false;
  const Status read = InTransaction([&] {
    updated = OidIsValid(InternalTable("shard_catalog_version"));
    published_ = ReadVersions();
    groups = groups & ActiveGroups();
  });
  for (const int group : read.ok() && updated ? groups : GroupSet()) {
    if (Shared().standbys_coordinate) {
      PublishVersion(*this, group);
    } else if (published_[static_cast<Size>(group)].coordinator != 0) {
      Withdraw(group);
    }
  }
}

uint64_t VersionPublisher::UnpublishedVersion(int group) {
  std::istringstream answer(
      ask_(group, "SELECT pgquorum_internal.shard_admission(false)").value_or(""));
  uint64 version = 0;
  int64 written_us = 0;
  int64 age_us = 0;
  // The watermark must cover the standbys' commits too.
  if (answer >> version >> written_us >> age_us && written_us != 0 &&
      std::exchange(written_us_[static_cast<Size>(group)], written_us) != written_us) {
    DemandCommit(group, {.time_us = GetCurrentTimestamp() - age_us});
  }
  return published_[static_cast<Size>(group)] == VersionOfSelf(group, version) ? 0 : version;
}

bool VersionPublisher::Announce(int group) {
  bool alone = false;
  const Status status = InTransaction([&] {
    alone = ExcludeChanges(ChangeReach::kDatabase) && ExcludeChanges(ChangeReach::kServer);
    if (alone) {
      OwnSlot().revoked &= ~GroupSet::Of(group).bits;
      WriteVersion(group, VersionOfSelf(group, 0));
    }
  });
  return status.ok() && alone;
}

// After a failure, the next round tries again.
void VersionPublisher::Store(int group, uint64_t version) {
  std::ignore = InTransaction([&] { WriteVersion(group, VersionOfSelf(group, version)); });
}

void VersionPublisher::Withdraw(int group) {
  if (ask_(group, "SELECT pgquorum_internal.shard_revoke_version(0)")) {
    SlotOfGroup(group).written_us = GetCurrentTimestamp();
    std::ignore = InTransaction([&] { WriteVersion(group, {}); });
  }
}

}  // namespace pgquorum::sharding
