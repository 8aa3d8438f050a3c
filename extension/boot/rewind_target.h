// The directory on which pg_rewind runs. pg_rewind overwrites or removes every file of its target
// and fails on one that it cannot read, so it gets a target that holds only the database:
//
//   DATA/pgquorum.rewind          the database's entries (data_layout.h), moved here for the run
//   DATA/pg_wal/pgquorum.rewind   its pg_wal, on the WAL's own file system
//
// The node's files and the WAL from before the last common checkpoint stay where they are.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::boot {

inline constexpr char kRewindDirectory[] = "pgquorum.rewind";

// `first_segment`: as for MoveWal().
Status AssembleRewindTarget(const std::string& data_directory, std::string_view first_segment);

// Gives these segments of the assembled target a second name in DATA/pg_wal: pg_rewind reads them,
// and removes them unless the source sends them again. False if one could not be kept.
bool KeepOwnSegments(const std::string& data_directory, const std::vector<std::string>& names);

// Moves the database back, rewound or not. It completes whatever an interruption of either
// function has left, and does nothing if there is no target.
Status DissolveRewindTarget(const std::string& data_directory);

}  // namespace pgquorum::boot

#include "base/pure.h"
