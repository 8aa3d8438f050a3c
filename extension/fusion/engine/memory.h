// Shared memory of fusion: the engine's region, its latches, a slot for each process, and whether
// the storage may be used. It is made when the server starts and anew after every crash of a
// backend.
//
// Pure headers first: include this before pgcommon/pg.h.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "cachefusion/storage/backup.h"
#include "cachefusion/storage/recovery.h"
#include "cachefusion/tx/transactions.h"

#include "extension/fusion/engine/data_copy.h"
#include "extension/fusion/instance/member.h"
#include "pgcommon/pg.h"

extern "C" {
#include "storage/condition_variable.h"
#include "storage/lwlock.h"
}

#include "pgcommon/raise.h"

namespace pgquorum::fusion::server {

enum class OpenState : uint32_t {
  kStarting = 0,  // the worker has not come to a result yet
  kOpen = 1,
  kFailed = 2,  // `reason` says why; the worker tries again
  kBroken = 3,  // `reason`; only a restart of the server helps
  kClosed = 4,  // the worker has closed it; there is no way back in this life of the server
};

enum class BackupPhase : uint32_t {
  kStarting = 0,  // waits for a checkpoint
  kData = 1,
  kStorage = 2,
  kRedo = 3,  // pages are copied; the redo and the write-ahead log up to the cut
};

// The backup that is being made; one at a time.
struct BackupProgress {
  std::atomic<int32_t> pid;  // 0: there is none
  std::atomic<BackupPhase> phase;
  std::atomic<int64_t> begun_at;  // TimestampTz
  CopyCounters data;
  BackupCounters storage;
};

struct SharedMemory {
  std::atomic<OpenState> state;
  std::atomic<int32_t> users;  // processes that have attached to the engine, without the worker
  ConditionVariable changed;   // of `state`
  int latch_tranche;
  uint32_t latch_count;
  uint32_t slot_count;

  // Written by the worker before `state` changes, under no lock: read after it.
  pg::ErrorText reason;
  int64_t opened_at;  // TimestampTz
  int64_t recovery_us;
  uint64_t recovery_records;
  uint64_t recovery_applied;
  uint64_t recovery_bytes;
  uint64_t recovery_committed;
  uint64_t recovery_aborted;
  int32_t recovery_torn_pages;
  std::atomic<int64_t> checkpoint_at;       // TimestampTz of the last one that ended
  std::atomic<uint64_t> checkpoint_wanted;  // a redo address that a checkpoint is to pass
  std::atomic<uint64_t> freeze_age;         // as of the last checkpoint
  std::atomic<bool> worker;                 // there is one that has the storage open, or tries to
  std::atomic<uint64_t> vote;     // the life that votes for this server (votes.h); 0: none
  std::atomic<bool> vote_ends;    // the storage is closed: one last renewal says so
  std::atomic<bool> vote_lost;    // another server has taken the storage
  std::atomic<uint64_t> repairs;  // of damaged files
  RecoveryCounters recovery;      // the phase is kNone when none runs
  BackupProgress backup;
  bool clustered;  // the server is a member of a cluster
  MemberMemory member;
};

// Zero when fusion is not configured.
std::size_t MemoryBytes();
// The postmaster, in shmem_startup_hook.
void CreateMemory();

// Null when fusion is not configured, or in a process without shared memory.
SharedMemory* Memory();
// A cache line each: those of busy pages are often neighbours.
struct alignas(64) PaddedLatch {
  LWLock lock;
};
PaddedLatch* LatchArray();
std::span<TxSlot> Slots();
std::span<ServiceSlot> ServiceSlots();
SerialMemory* Serial();
HistoryMemory* History();
void* EngineMemory();

void ChangeState(OpenState state);
// The same with a reason, which is logged if it is a new one.
void ReportState(OpenState state, const pg::ErrorText& reason);
void ReportState(OpenState state, const Status& reason);
// Logs and counts them.
void ReportRepairs(const RepairedFiles& files);

}  // namespace pgquorum::fusion::server
