// A transaction that changes the schema gives its rows to the other sites through its branches.
// It and they then commit with one timestamp and the issuing site's replication origin, as if the
// rows had been applied. That also keeps them out of the stream (docs/design/0033-migrations.md).
#pragma once

#include <cinttypes>
#include <string_view>

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_replication_origin.h"
#include "replication/origin.h"
#include "storage/lmgr.h"
#include "utils/timestamp.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::pg {

// Ends the name of such a branch, so that whoever commits it knows.
inline constexpr char kBranchWithRows[] = " with rows";

// The origin LSN of such a commit at the issuing site, where its rows are local ones.
inline constexpr XLogRecPtr kIssuedHere = 1;

// How one site commits. Without origins, as in a group with a site of release 0.2.0, the rows get
// no timestamp and count as older than every write.
struct SchemaChangeCommit {
  TimestampTz time = 0;
  RepOriginId issuer = InvalidRepOriginId;
  // PostgreSQL wants the session to hold an origin, and the issuer's is an apply worker's.
  RepOriginId own = InvalidRepOriginId;
};

inline bool IsBranchWithRows(std::string_view name) {
  return name.starts_with("pgquorum branch ") && name.ends_with(kBranchWithRows);
}

// What precedes kBranchWithRows. `origins`: the issuer's and the own one at the branch's site.
inline const char* CommitInBranchName(TimestampTz time, const char* origins) {
  return psprintf(" at " INT64_FORMAT " origins %s", time, origins);
}

inline SchemaChangeCommit CommitOfBranch(const char* name) {
  SchemaChangeCommit commit;
  const char* text = strstr(name, " at ");
  const bool valid = text != nullptr &&
                     sscanf(text, " at %" SCNd64 " origins %hu %hu", &commit.time, &commit.issuer,
                            &commit.own) == 3 &&
                     commit.issuer != InvalidRepOriginId && commit.own != InvalidRepOriginId &&
                     commit.issuer != DoNotReplicateId && commit.own != DoNotReplicateId;
  return valid ? commit : SchemaChangeCommit();
}

// One session at a time can hold it. The lock makes another wait instead of fail.
inline void HoldOwnOrigin(RepOriginId own) {
  LockSharedObject(ReplicationOriginRelationId, own, 0, ExclusiveLock);
  compat::SetUpSessionOrigin(own);
}

inline bool g_holds_own_origin = false;

// Until EndSchemaChangeCommit(), which must also follow an error.
inline void BeginSchemaChangeCommit(const SchemaChangeCommit& commit) {
  if (commit.own == InvalidRepOriginId) {
    replorigin_session_origin = DoNotReplicateId;
    replorigin_session_origin_timestamp = GetCurrentTimestamp();  // the commit time after recovery
    return;
  }
  HoldOwnOrigin(commit.own);
  g_holds_own_origin = true;
  replorigin_session_origin = commit.issuer;
  replorigin_session_origin_timestamp = commit.time;
  replorigin_session_origin_lsn = commit.issuer == commit.own ? kIssuedHere : InvalidXLogRecPtr;
}

inline void EndSchemaChangeCommit() {
  if (g_holds_own_origin || replorigin_session_origin == DoNotReplicateId) {
    replorigin_session_origin = InvalidRepOriginId;
    replorigin_session_origin_timestamp = 0;
    replorigin_session_origin_lsn = InvalidXLogRecPtr;
  }
  if (g_holds_own_origin) {
    g_holds_own_origin = false;
    replorigin_session_reset();
  }
}

}  // namespace pgquorum::pg
