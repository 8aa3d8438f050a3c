// The backup system's part of the cluster state, and what the worker hands to the process of a job.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/catalog.h"
#include "backup/repository.h"
#include "backup/retention.h"
#include "cluster/failover/records.h"

namespace pgquorum::backup {

inline constexpr char kConfigSpace[] = "backup";
inline constexpr char kRepositoryKey[] = "repository";
inline constexpr char kChangeKey[] = "change";
// The id of the node that archives and schedules in a standby cluster.
inline constexpr char kLeaderKey[] = "leader";
// The LSN since which the WAL carries all redo of fusion tables.
inline constexpr char kFusionChainKey[] = "fusion_chain";
inline constexpr char kJobSpace[] = "backup.job";      // by id
inline constexpr char kSetSpace[] = "backup.set";      // by label
inline constexpr char kPointSpace[] = "backup.point";  // by name

// Of members that know adopted stanzas, a second repository and backups of a standby cluster.
inline constexpr uint32_t kRepositoriesLevel = 2;

// A repository that the data nodes are checking, or the end of backups if it has no location.
struct RepositoryChange {
  Repository repository;
  std::string refusal;  // empty: undecided
};

// Both are stored: append only.
enum class JobKind : uint8_t { kFull, kDifferential, kIncremental, kChecksums, kTestRestore };
enum class JobState : uint8_t { kQueued, kRunning, kSucceeded, kFailed, kCancelled };

struct Job {
  static constexpr std::size_t kMaxErrorBytes = 600;

  uint64_t id = 0;
  uint64_t repository = 0;
  JobKind kind = JobKind::kFull;
  JobState state = JobState::kQueued;
  std::string requested_by;  // empty: the schedule
  uint32_t attempts = 0;
  failover::NodeId node;  // of the last attempt
  failover::BootId boot;
  int64_t queued_us = 0;
  int64_t started_us = 0;
  int64_t finished_us = 0;
  std::string backup;  // the label that it took or verifies
  std::string error;
  bool operator==(const Job&) const = default;

  bool pending() const { return state <= JobState::kRunning; }
  bool takes_backup() const { return kind <= JobKind::kIncremental; }
  // The same in each attempt. Ids alone can repeat after a forced quorum.
  std::string Token() const { return std::to_string(id) + "-" + std::to_string(queued_us); }
};

struct RestorePoint {
  Lsn lsn;
  int64_t created_us = 0;
  bool pinned = false;
  bool operator==(const RestorePoint&) const = default;
};

// A common restore point that a coordinator has made by itself (sql/sharding/backups.sql).
inline bool IsScheduledPoint(std::string_view name, const RestorePoint& point) {
  return name.starts_with("scheduled-") && !point.pinned;
}

// What the administrator has configured in the cluster state, which no data directory has.
struct ClusterDescription {
  using Values = std::map<std::string, std::string>;
  Values settings;
  std::map<std::string, Values> records;  // by space
  uint64_t cluster_id = 0;                // no other cluster may write to its stanza
  std::map<std::string, RestorePoint> pins = {};
  uint64_t partner_id = 0;  // the other cluster of its pair, which has the same WAL
  bool operator==(const ClusterDescription&) const = default;
};

// The first argument of `pgquorum` when the worker runs it.
inline constexpr char kWorkArgument[] = "--backup-work";

// The phase in which a flashback server answers.
inline constexpr char kFlashbackReady[] = "ready";

// The common name of both ends of a PrimaryLink.
inline constexpr char kLinkName[] = "pgquorum-backup";

// The TLS connection from pgBackRest on a standby to its server on the primary, as one end has it.
struct PrimaryLink {
  std::string host;
  uint32_t port = 0;  // zero: there is none
  uint32_t postgres_port = 0;
  std::string data_directory;
  std::string own_key;
  std::string own_certificate;
  std::string peer_certificate;
};

// On standard input of that process.
struct WorkOrder {
  enum class Action : uint8_t { kCreate, kCheck, kRunJob, kFlashback, kServeStandby };
  Action action = Action::kCheck;
  Repository repository;
  std::string data_directory;
  std::string state_directory;
  std::string scratch_directory;  // for restored copies
  std::string conninfo;           // of this node's server
  std::string report_file;        // gets a WorkReport
  uint64_t segment_size = 0;
  Timeline timeline;
  uint32_t compression_level = 0;
  uint32_t workers = 1;
  uint64_t bytes_per_second = 0;  // zero: no limit
  RetentionPolicy retention;
  Job job;             // kRunJob
  std::string target;  // kFlashback
  PrimaryLink link;
  bool fusion = false;  // the server has a fusion storage
  // A server of 0.2.0 sends none of these.
  int64_t stall_timeout_us = 60 * kSecondUs;
  std::optional<ClusterDescription> description = {};  // for the primary's check to store
  Lsn described_since = {};
};

// Replaced while the work goes on.
struct WorkReport {
  std::string phase;
  uint32_t percent = 0;
  std::string error;
  std::string sqlstate;
  std::string result;   // the label of the backup; the directory of a flashback server
  bool listed = false;  // `backups` is what the repository holds
  std::vector<BackupSet> backups;
  std::string recovered_to = {};   // of a flashback server
  int64_t unchanged_until_us = 0;  // likewise, as in RecoveryPlan
};

// For the types above, Repository and BackupSet. Decoding ignores what a later release appends.
template <typename T>
std::string Encode(const T& value);
template <typename T>
std::optional<T> Decode(std::string_view bytes);

// As a file, with a checksum.
std::string SealDescription(const ClusterDescription& description);
std::optional<ClusterDescription> UnsealDescription(std::string_view bytes);

struct BackupState {
  explicit BackupState(const failover::RecordStore& records);

  std::optional<RepositoryChange> change;
  std::map<uint64_t, Job> jobs;
  std::vector<BackupSet> backups;  // oldest first; they have followed the archive
  std::map<std::string, RestorePoint> points;
  std::optional<Repository> repository;
  std::optional<archive::Progress> progress;

  // Every point from the end of some backup up to the archived position can be recovered.
  bool CanRecoverLatest() const;
  // The newest that has succeeded, or null. It is kept: it shows how long a restore takes.
  const Job* LastTestRestore() const;
  bool IsPassedTestRestore(const Job& job) const;
  Job NewJob(JobKind kind, std::string requested_by, int64_t now_us) const;
};

std::optional<Repository> ReadRepository(const failover::RecordStore& records);

// A compare-and-set against `records`. An empty value removes.
failover::PutRecord Replace(const failover::RecordStore& records, const char* space,
                            const std::string& key, std::string value);
failover::PutRecord StoreJob(const failover::RecordStore& records, const Job& job);

const char* NameOf(JobKind kind);
const char* NameOf(JobState state);

}  // namespace pgquorum::backup

#include "base/pure.h"
