// What a repository holds, and how far each of its backups can be recovered.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/archive/progress.h"
#include "base/status.h"

namespace pgquorum::backup {

using failover::History;
using failover::Lsn;
using failover::Timeline;

// Stored in the cluster state: append only.
enum class BackupKind : uint8_t {
  kFull,
  kDifferential,  // the changes since the last full backup
  kIncremental,   // the changes since the last backup of any kind
};

struct BackupSet {
  std::string label;
  BackupKind kind = BackupKind::kFull;
  std::string parent;  // empty for a full backup
  std::string job;     // Job::Token() of the job that took it
  Timeline timeline;
  Lsn start;
  Lsn stop;  // recovery is consistent from here on
  int64_t started_us = 0;
  int64_t finished_us = 0;
  int64_t verified_us = 0;  // by a restore; zero: never
  uint64_t database_bytes = 0;
  uint64_t stored_bytes = 0;
  // The end of the unbroken WAL from `start` on; zero if the backup cannot be restored.
  Lsn wal_end;
  bool wal_open = false;  // that is the end of the archive
  bool operator==(const BackupSet&) const = default;

  bool restorable() const { return static_cast<bool>(wal_end); }
  // The WAL carries all redo of fusion tables only from `since` on.
  void EndAtFusionGap(Lsn since);
};

// A reinstated cluster follows the other one's timelines, whose ids may be below those that it has
// archived and given up. So while no id exceeds `highest`, the archive is on `followed`.
struct TimelineMark {
  Timeline highest;
  Timeline followed;
  bool operator==(const TimelineMark&) const = default;

  std::string FileName() const;
};

struct Catalog {
  uint64_t segment_size = 0;
  History history;  // the newest that was archived; `end` is that of its last segment
  std::map<std::string, std::string> wal_files;  // by name: its path in the stanza's archive
  std::vector<BackupSet> backups;                // oldest first
  bool chain_has_standby_backup = false;         // the newest full backup, or a later one
  std::set<std::string> with_fusion;             // labels of the backups that hold fusion tables
  std::set<std::string> with_bad_pages =
      {};  // ... and of those with a page whose checksum is wrong
  // Segments and backups that are listed, but cannot be read. The archive does not end before them.
  std::set<std::string> damaged = {};
  // As in "15-1". A stanza that was upgraded also has the files of earlier servers.
  std::string archive_id = {};
  std::map<uint64_t, Lsn> descriptions = {};  // by serial number: since when each holds
  Timeline highest_timeline = {};             // of any backup or history file, abandoned or not
  // Later than the first of `backups`, and without LSNs. pgBackRest's retention counts them.
  std::size_t unlisted_backups = 0;

  // What makes `history` that of a server on the settled timeline `own`, if archiving will not.
  std::optional<TimelineMark> MarkFor(Timeline own) const;
  // 55000 unless a server with this history can go on where the archive ends.
  Status CheckContinuedBy(const History& server) const;
  // Sets history.end, and wal_end and wal_open of each backup.
  void TraceWal();
  // For a backup whose files could not be restored. The fault may be in any parent, so the next
  // attempt takes the full backup of its chain, and then an older chain.
  void Discard(const BackupSet& backup);
  const BackupSet* Find(const std::string& label) const;
  // The newest that the job with this token has taken, or null.
  const BackupSet* FindByJob(const std::string& token) const;
  // The segments from that of `from` up to `end`.
  std::vector<std::string> Segments(Lsn from, Lsn end) const;
};

// Brings wal_end and wal_open up to date with what was archived since they were traced.
void FollowArchive(const archive::Progress& progress, BackupSet& backup);

// A stretch of WAL in which every point can be recovered.
struct RecoveryWindow {
  const BackupSet* first = nullptr;  // it begins at this backup's end
  const BackupSet* last = nullptr;
};
std::vector<RecoveryWindow> RecoveryWindows(const std::vector<BackupSet>& backups);

// Of a ClusterDescription in the archive.
std::string DescriptionFileName(uint64_t serial, Lsn since);

const char* NameOf(BackupKind kind);

}  // namespace pgquorum::backup

#include "base/pure.h"
