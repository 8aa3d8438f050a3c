// A transaction that changes the schema gives its rows to the other sites through its branches.
// It and they then commit with the origin DoNotReplicateId, which keeps the rows out of the stream
// and gives them the same age everywhere (docs/design/0033-migrations.md).
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

extern "C" {
#include "replication/origin.h"
#include "utils/timestamp.h"
}

namespace pgquorum::pg {

// Ends the name of such a branch, so that whoever commits it knows.
inline constexpr char kBranchWithRows[] = " with rows";

inline bool IsBranchWithRows(std::string_view name) {
  return name.starts_with("pgquorum branch ") && name.ends_with(kBranchWithRows);
}

// Until EndSchemaChangeCommit(), which must also follow an error.
inline void BeginSchemaChangeCommit() {
  replorigin_session_origin = DoNotReplicateId;
  replorigin_session_origin_timestamp = GetCurrentTimestamp();  // the commit time after recovery
}

inline void EndSchemaChangeCommit() {
  if (replorigin_session_origin == DoNotReplicateId) {
    replorigin_session_origin = InvalidRepOriginId;
  }
}

}  // namespace pgquorum::pg
