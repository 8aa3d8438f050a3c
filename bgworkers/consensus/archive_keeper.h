// Runs the archive policy (backup/archive/policy.h) on this server: answers the archiver process,
// and keeps the WAL that is not archived yet. It never waits for the archiver. Main thread only.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "bgworkers/consensus/postgres/archive_worker.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_facts.h"
#include "bgworkers/consensus/registry.h"
#include "backup/archive/policy.h"
#include "cluster/policy/mark_policy.h"

namespace pgquorum::shared {
struct ArchiveMailbox;
struct ArchiveRequest;
}  // namespace pgquorum::shared

namespace pgquorum::consensus {

class ArchiveKeeper {
 public:
  struct Inputs {
    NodeState state;  // current: an old one would bring an old position back
    const PostgresFacts& pg;
    failover::TimeNs now;
    bool primary;    // appointed in this boot
    bool gate_open;  // ... and it holds a lease
    const std::string& state_directory;
  };

  // Returns an entry to propose. No other is returned until Proposed() has its outcome.
  std::optional<failover::PutRecord> Step(const Inputs& in);
  void Proposed(const Status& outcome, failover::TimeNs now);

  // For a primary that shuts down without a successor: ends the segment, as PostgreSQL would after
  // this worker has gone. Returns whether further turns may yet bring its last commits into the
  // archive.
  bool Drain(failover::TimeNs now);

  // For this node's health; empty: nothing is wrong.
  const std::string& warning() const { return warning_; }

 private:
  archive::Facts GatherFacts(const Inputs& in);
  Lsn Confirmed(const Inputs& in);
  void HoldWal(const Inputs& in, Lsn from);
  bool Survey(const archive::Facts& facts, const std::string& offered);
  bool Rest(const Inputs& in);
  void Serve(const Inputs& in, const archive::Facts& facts, const shared::ArchiveRequest& request,
             const std::string& offered);
  void Answer(const Inputs& in, const archive::Task& task, uint64_t request, int32_t procno);
  std::optional<failover::PutRecord> Record(const Inputs& in, const archive::Facts& facts);
  std::string FindProblem(const Inputs& in, const archive::Facts& facts);

  archive::Policy policy_;
  ArchiveWorker worker_;
  SurvivingPosition surviving_;
  shared::ArchiveMailbox* mailbox_ = nullptr;
  uint64_t seen_request_ = 0;
  bool proposing_ = false;
  bool resting_ = false;
  bool leads_standby_ = false;  // this node archives for a standby cluster
  failover::TimeNs propose_due_ = 0;
  failover::TimeNs slot_due_ = 0;
  failover::TimeNs followed_at_ = 0;  // when the record last followed the primary's timeline
  // Of the last Step() as the primary.
  Lsn archived_;  // zero: there is no archive
  Lsn confirmed_;
  bool advances_ = false;
  Lsn drain_end_;  // of the last segment that Drain() has ended
  failover::TimeNs drain_began_ = 0;
  std::string slot_error_;
  std::string worker_error_;
  std::string survey_error_;
  std::string warning_;
};

}  // namespace pgquorum::consensus
