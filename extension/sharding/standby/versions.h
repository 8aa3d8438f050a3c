// The catalog versions that the primary has published (sql/sharding/standbys.sql).
#pragma once

#include "extension/sharding/catalog.h"

#include <array>

namespace pgquorum::sharding {

struct PublishedVersion {
  uint64 coordinator = 0;  // 0: the group is not announced
  uint64 epoch = 0;
  uint64 timeline = 0;  // of the group
  uint64 version = 0;   // 0: none yet

  bool operator==(const PublishedVersion&) const = default;
};
using PublishedVersions = std::array<PublishedVersion, kMaxGroups>;

// The latest, by group. A copy of the database has none.
PublishedVersions ReadVersions();

// On a standby: those that are no newer than the catalogs with which the transaction began.
const PublishedVersions& TransactionVersions();
// The primary's own, which needs no version.
PublishedVersion VersionOfSelf(int group, uint64 version = 0);
// By either role. Raises if a standby has none.
PublishedVersion VersionToPresent(int group);
// Of the group's primary, as far as this server knows.
uint64 LatestTimeline(int group);
// A router takes the transaction to the primary; a direct client gets 40001.
[[noreturn]] void RaiseOutdated();

}  // namespace pgquorum::sharding
