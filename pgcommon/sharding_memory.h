// What the sessions and workers of a coordinator share (extension/sharding).
#pragma once

#include <array>
#include <atomic>

#include "sharding/group_set.h"
#include "pgcommon/attach.h"

extern "C" {
#include "storage/spin.h"
}

namespace pgquorum::sharding {

struct GroupCommit {
  uint64_t timeline = 0;
  uint64_t lsn = 0;
  int64_t time_us = 0;
};

struct GroupSlot {
  // Sessions use the group only while settled > doubts, which is false after a start.
  std::atomic<uint64_t> doubts;
  std::atomic<uint64_t> settled;
  std::atomic<uint64_t> timeline;    // of the primary that the resolver reached last
  std::atomic<int64_t> written_us;   // the last commit that the watermark lacks; 0: none
  std::atomic<bool> has_base_level;  // release 0.2.0, as of the latest connection
  // Where the group's WAL has its latest commit (extension/sharding/commit_position.h).
  std::atomic<uint64_t> commit_timeline;
  std::atomic<uint64_t> commit_lsn;
  // The latest commit that this server has coordinated as a standby, and its catalog version.
  slock_t standby_mutex;
  GroupCommit standby_commit;
  uint64_t standby_version;
  // When the group's primary started: as last seen, and as seen before the resolver last collected
  // the standbys' commits.
  std::atomic<int64_t> seen_start_us;
  std::atomic<int64_t> collected_start_us;
};

// A database that has shard groups.
struct CoordinatorSlot {
  std::atomic<Oid> database;  // 0: the slot is free
  std::atomic<int32_t> resolver_pid;
  std::atomic<int32_t> mover_pid;
  std::atomic<int32_t> victim_pid;  // of a deadlock, with the start of its transaction
  std::atomic<int64_t> victim_began_us;
  std::atomic<uint64_t> unreachable;  // a GroupSet
  std::atomic<uint64_t> revoked;      // a GroupSet: no standby knows their catalog versions
  // The Raft id of the standby whose report the resolver waits for; 0: none.
  std::atomic<uint64_t> awaited_standby;
  std::array<GroupSlot, kMaxGroups> groups;

  // For metrics and alerts.
  std::atomic<int64_t> unavailable_groups;
  std::atomic<int64_t> undecidable_branches;
  std::atomic<int64_t> decisions;
  std::atomic<int64_t> open_moves;
  std::atomic<int64_t> failed_moves;
  std::atomic<int64_t> pending_changes;
  std::atomic<int64_t> two_phase_commits;
  std::atomic<int64_t> resolved_branches;
  std::atomic<int64_t> deadlocks;
};

// A database that is a shard group (extension/sharding/standby/admission.h).
struct AdmissionSlot {
  std::atomic<uint64_t> version;
  std::atomic<int64_t> written_us;  // the last commit that a standby coordinated
};

// A verdict on the groups' backups is empty if all is well, this, or a problem.
inline constexpr char kBackupsStarting[] = "starting";

struct SharedMemory {
  std::atomic<bool> launched;  // false asks the consensus worker to start missing resolvers
  // The consensus worker's: Coordinator::lossless_since, and then the epoch for which that holds.
  std::atomic<uint64_t> lossless_since;
  std::atomic<uint64_t> judged_epoch;
  std::atomic<bool> standbys_coordinate;
  std::atomic<int> copy_percent;  // the share of time in which a joining follower copies; 0: all
  std::array<CoordinatorSlot, 16> coordinators;
  std::array<AdmissionSlot, 61> admissions;

  // The check of the groups' backups. Its worker writes `backup_verdict` while `has_backup_verdict`
  // is false, and the consensus worker reads it while that is true.
  std::atomic<bool> backup_check_wanted;
  std::atomic<bool> has_backup_verdict;
  std::array<char, 512> backup_verdict;

  // Over all databases; -1 if none has shard groups.
  int64_t Sum(std::atomic<int64_t> CoordinatorSlot::*figure) const {
    int64_t sum = -1;
    for (const CoordinatorSlot& slot : coordinators) {
      sum = OidIsValid(slot.database) ? Max(sum, 0) + slot.*figure : sum;
    }
    return sum;
  }
};

inline SharedMemory& Shared() {
  static SharedMemory* memory = nullptr;
  if (memory == nullptr) {
    memory = shmem::AttachOrCreate<SharedMemory>("pgquorum sharding", sizeof(SharedMemory),
                                                 [](SharedMemory&) {});
  }
  return *memory;
}

}  // namespace pgquorum::sharding
