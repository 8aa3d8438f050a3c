// Which entries of a data directory belong to the database. A rewind or clone replaces only these.
// Everything else is the node's own: configuration, keys, server logs, lost+found.
#pragma once

#include <array>
#include <filesystem>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::boot {

// Replaced as a whole. pg_stat_tmp is left out: it holds nothing durable, and is often a mount.
inline constexpr std::array<std::string_view, 16> kDatabaseEntries = {
    "base",        "pg_commit_ts", "pg_dynshmem",     "pg_logical",    "pg_multixact", "pg_notify",
    "pg_replslot", "pg_serial",    "pg_snapshots",    "pg_stat",       "pg_subtrans",  "pg_tblspc",
    "pg_twophase", "pg_xact",      "pgquorum_fusion", "pgquorum_spool"};

// These stay in place and have their content replaced: the server reads global/pg_control before
// it loads any library, and pg_wal may be a link or a mount point.
inline constexpr char kGlobalDirectory[] = "global";
inline constexpr char kWalDirectory[] = "pg_wal";
inline constexpr char kControlFile[] = "pg_control";

// The names in a directory; none if it does not exist.
Result<std::vector<std::string>> ListDirectory(const std::filesystem::path& directory);

// Renames `from` if it exists. A file is copied if `to` is on another file system.
Status MoveIfThere(const std::filesystem::path& from, const std::filesystem::path& to);

// Moves kDatabaseEntries from one data directory to another.
Status MoveDatabaseEntries(const std::filesystem::path& from, const std::filesystem::path& to);

// Moves the content of `from`/global, except for the control file.
Status MoveSharedCatalogs(const std::filesystem::path& from, const std::filesystem::path& to);

// Moves history files, segments from `first_segment` on, and their archive status. A segment is
// named by the last 16 digits of its file's name; empty means all.
Status MoveWal(const std::filesystem::path& from, const std::filesystem::path& to,
               std::string_view first_segment = "");

}  // namespace pgquorum::boot

#include "base/pure.h"
