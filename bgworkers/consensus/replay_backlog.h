// A standby whose replay is far behind takes part in a failover all the same: it reads where its
// WAL ends, and receives from the next primary until replay has caught up.
//
// Main thread of the worker only.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "bgworkers/consensus/backlog_receiver.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_replay.h"
#include "cluster/failover/facts.h"

namespace pgquorum::consensus {

class ReplayBacklog {
 public:
  // Sets `unreplayed`. `stopped`: nothing is received, and replay is known not to be at its end.
  void Measure(const PostgresFacts& pg, bool stopped, failover::LocalFacts& facts);

  // With the upstream that was just set. Does nothing unless `unreplayed` was known.
  void Follow(const PostgresFacts& pg, const PostgresSettings& settings,
              const std::string& data_directory);
  void StopReceiver();
  // Adds this receiver to the facts about PostgreSQL's.
  void ReportReceiver(const PostgresFacts& pg, int32_t startup_pid, failover::LocalFacts& facts);
  bool receiving() const { return receiver_ != nullptr; }

 private:
  failover::TimeNs stopped_since_ = 0;
  WalEndScan scan_;
  std::optional<failover::History> end_;

  std::unique_ptr<BacklogReceiver> receiver_;
  failover::TimeNs receiving_since_ = 0;
  failover::Lsn backlog_end_;
  failover::Position flushed_;
  failover::TimeNs flushed_at_ = 0;
  std::string error_;
};

}  // namespace pgquorum::consensus
