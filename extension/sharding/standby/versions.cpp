#include "extension/sharding/standby/versions.h"

#include "extension/sharding/catalog_scan.h"
#include "extension/sharding/coordinator.h"

extern "C" {
#include "utils/inval.h"
}

namespace pgquorum::sharding {

PublishedVersions ReadVersions() {
  PublishedVersions versions = {};
  ForEachRow("shard_catalog_version", [&](const Datum* row) {
    const auto number = [row](int column) { return DatumGetUInt64(row[column]); };
    if (number(2) == CoordinatorId(number(1))) {
      versions[DatumGetUInt32(row[0]) % kMaxGroups] = {number(2), number(3), number(4), number(5)};
    }
  });
  return versions;
}

// A version is visible only after the invalidation of its announcement was sent. If that did not
// come during this transaction, it came before, and so did those of all earlier changes.
const PublishedVersions& TransactionVersions() {
  static PublishedVersions versions = {};
  static uint64 read_at = 0;
  const Announcements& announcements = Preloaded().announcements;
  if (read_at != announcements.count && !announcements.in_transaction) {
    const PublishedVersions latest = ReadVersions();
    AcceptInvalidationMessages();
    if (!announcements.in_transaction) {
      versions = latest;
      read_at = announcements.count;
    }
  }
  return versions;
}

PublishedVersion VersionOfSelf(int group, uint64 version) {
  return {Self().id, Self().epoch, SlotOfGroup(group).timeline, version};
}

PublishedVersion VersionToPresent(int group) {
  if (!OnStandby()) {
    return VersionOfSelf(group);
  }
  const PublishedVersion& published = TransactionVersions()[static_cast<Size>(group)];
  if (published.version == 0) {
    RaiseOutdated();
  }
  return published;
}

uint64 LatestTimeline(int group) {
  return (OnStandby() ? ReadVersions()[static_cast<Size>(group)] : VersionOfSelf(group)).timeline;
}

void RaiseOutdated() {
  Preloaded().redirect_to_primary();
  ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                  errmsg("this standby cannot use the shard group now"),
                  errdetail("It has yet to replay a schema change, a move or a failover, or does "
                            "not reach the group."),
                  errhint("Run the transaction again, or on the coordinator's primary.")));
  pg_unreachable();
}

}  // namespace pgquorum::sharding
