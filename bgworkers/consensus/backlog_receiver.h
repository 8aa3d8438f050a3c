// A WAL receiver on a thread of the worker. PostgreSQL starts its own only when replay has consumed
// all WAL on disk, so a standby with a backlog could acknowledge nothing to a new primary.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <string>
#include <thread>

#include "base/status.h"
#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

class ReplicationSession;
class WalSegmentWriter;

class BacklogReceiver {
 public:
  struct Options {
    std::string conninfo;
    std::string slot;
    std::string data_directory;
    uint64_t segment_size = 0;
    failover::Position from;  // the end of the WAL on disk, within the upstream's history
  };
  struct Progress {
    bool running = true;  // it may still write and acknowledge
    bool streaming = false;
    failover::Position flushed;
    std::string error;  // of the last attempt
  };

  // Connects again and again until Stop().
  explicit BacklogReceiver(Options options);
  ~BacklogReceiver();
  BacklogReceiver(const BacklogReceiver&) = delete;
  BacklogReceiver& operator=(const BacklogReceiver&) = delete;

  // Does not wait.
  void Stop();
  // For the upstream, whose commits may wait for it.
  void NoteReplayed(failover::Lsn end) { replayed_.store(end.value()); }
  Progress progress() const;

 private:
  void Run();
  Status ReceiveTimeline();
  Result<failover::Position> ChooseStart(ReplicationSession& session) const;
  Status Stream(ReplicationSession& session, WalSegmentWriter& writer, failover::Timeline timeline);

  const Options options_;
  std::atomic<bool> stop_{false};
  std::atomic<uint64_t> replayed_{0};
  mutable std::mutex mutex_;
  std::condition_variable stopped_;
  Progress progress_;
  std::thread thread_;  // last: it uses the others
};

}  // namespace pgquorum::consensus
