// The name by which backends and workers know a replicated table.
#pragma once

namespace pgquorum::replication {

// The trigger that makes a table a replicated one. Its partitions have it too.
inline constexpr char kGuardTrigger[] = "zz_pgquorum_guard";

}  // namespace pgquorum::replication
