// Shared memory of the documented settings: their values for SHOW, the confirmations that
// read_from_leader waits for, and the send buffers of WAL senders.
#pragma once

#include "pgcommon/seqlock.h"

#include "pgcommon/pg.h"

extern "C" {
#include "storage/condition_variable.h"
}

#include <array>
#include <atomic>
#include <span>

namespace pgquorum::shared {

// Name (without the prefix) and value of each setting, both terminated; an empty name ends them.
using ShownSettings = std::array<char, 32768>;

// SettingInfo::NumberOf() of each of failover::ListedSettings().
using SettingNumbers = std::array<double, 192>;

// A backend draws a ticket from `asked`. One Raft read index serves all tickets drawn before it.
// Always confirmed <= answered <= asked.
struct LeaderReads {
  std::atomic<uint64_t> asked;
  std::atomic<uint64_t> answered;
  std::atomic<uint64_t> confirmed;  // this node was the primary after these tickets were drawn
  ConditionVariable changed;
};

struct SendBuffer {
  std::atomic<int32_t> pid;    // of the WAL sender that wrote the entry
  std::atomic<int32_t> bytes;  // 0: the kernel tunes the size
  // The messages with WAL, before and after compression; 0 unless the standby can decompress.
  std::atomic<uint64_t> wal_bytes;
  std::atomic<uint64_t> sent_bytes;
};

struct SettingsMemory {
  // Both by the consensus worker.
  SeqLocked<ShownSettings> shown;
  SeqLocked<SettingNumbers> numbers;
  LeaderReads reads;
};

}  // namespace pgquorum::shared

namespace pgquorum::shmem {

std::size_t SettingsMemorySize();

// Both attach on first use, which takes a lightweight lock and so needs a PGPROC.
shared::SettingsMemory& SettingsMemory();
std::span<shared::SendBuffer> SendBuffers();  // by PGPROC number

}  // namespace pgquorum::shmem
