// Whether the server's file systems still take changes, and answer at all. After an error ext4
// refuses them and shows that in no flag (statvfs, since Linux 6.12), and a server whose every
// write fails before it comes to its WAL does not end: so a file is made that never gets a name. A
// disk that hangs gives no error at all: so the look itself, on a thread of its own, is watched.
//
// Main thread of the worker only.
#pragma once

#include <atomic>

#include "cluster/policy/disk_silence.h"
#include "cluster/failover/ids.h"
#include "raftlog/runtime/task_thread.h"

namespace pgquorum::consensus {

class DiskProbe {
 public:
  ~DiskProbe();

  // Once a second, begins to look at the data directory, which is the working directory, and at
  // pg_wal; not while the last look is not over. `flushed`: how much WAL is on disk by the server's
  // own word, which is the best sign of a disk that works.
  void Look(failover::TimeNs now, failover::Lsn flushed);
  // What the last look found; true before the first.
  bool writable() const { return writable_.load(); }
  // For how long the disk has not answered; 0: it answers.
  failover::TimeNs silent_for() const { return silence_.lasts(); }

 private:
  bool OverwritesBlock();

  std::atomic<bool> writable_ = true;
  std::atomic<bool> looking_ = false;
  DiskSilence silence_;
  failover::TimeNs looked_at_ = 0;
  failover::TimeNs synced_at_ = 0;
  failover::Lsn flushed_;    // at the last look
  int block_ = -1;           // the thread's: a file without a name in pg_wal
  raft::TaskThread thread_;  // last: ends before what it uses
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
