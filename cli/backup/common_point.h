// The restore points that a coordinator has made together with its shard groups.
//
// In the coordinator's WAL, such a point is followed by one more for each cluster, named
// "shard:END COUNT CLUSTER LSN": where the point ends, the number of clusters, and for one of them
// its id or "coordinator", and where its own point ends (mark_restore_point() in
// sql/sharding/backups.sql).
#pragma once

#include <string>
#include <vector>

#include "cli/backup/pgbackrest.h"
#include "cli/common/server.h"
#include "backup/recovery_plan.h"

namespace pgquorum::cli {

struct CommonPoint {
  struct Cluster {
    std::string stanza;
    backup::Lsn lsn;
  };
  std::string name;
  int64_t time_us = 0;
  std::vector<Cluster> clusters;  // the coordinator's first
};

// The newest up to `target` that every cluster's backups reach; for a name, only that one.
Result<CommonPoint> FindCommonPoint(const Installation& installation, const PgBackRest& coordinator,
                                    const std::string& location, const Secrets& secrets,
                                    const backup::Target& target);

}  // namespace pgquorum::cli
