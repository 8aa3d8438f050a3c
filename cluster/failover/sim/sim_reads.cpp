// Reads on a primary that has lost its majority: they go on, and nothing that they show is lost.
#include <utility>

#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {

// A standby admits clients.
void World::NoteReads(const Node& node) {
  if (node.timelines.readable != PgHistory(node).timeline.value() || LossAllowed()) {
    return;
  }
  coverage_.Hit(Point::kReadWithoutMajority);
  std::vector<uint64_t>& rows = read_rows_[node.id];
  rows.clear();
  for (const Record& record : node.pg.wal) {
    if (record.row != 0) {
      rows.push_back(record.row);
    }
  }
  if (settled_ != node.id && global_.appointment().settled && !global_.recruiting()) {
    CheckReadsLast(At(settled_));
  }
}

void World::CheckReadsLast(const Node& primary) {
  for (const auto& [reader, rows] : std::exchange(read_rows_, {})) {
    for (uint64_t row : rows) {
      if (!LossAllowed() && !Holds(primary, row)) {
        Fail("primary " + std::to_string(primary.id.value()) + " lacks row " + std::to_string(row) +
             ", which was readable on node " + std::to_string(reader.value()));
        return;
      }
    }
  }
}

// Afterwards the former primary may be the worse choice, so that a failover would rather omit it.
void World::LoseMajority() {
  const bool calm = Calm();
  Node* primary = SettledPrimary();
  if (!violation_.empty() || !calm || primary == nullptr || !global_.setting_values().empty()) {
    return;
  }
  Trace("the primary loses its majority");
  const bool restarts = rng_.Chance(1, 3);
  writes_paused_ = rng_.Chance(1, 3);
  RunUntil(now_ + 500 * kMs);
  const bool confirmed = primary->pg.commits.empty() && writes_paused_ && !restarts;
  const TimeNs outage = global_.settings().demote_timeout + 4000 * kMs;
  CutOff(*primary, outage);
  if (restarts) {
    RunUntil(now_ + 200 * kMs);
    KillNode(*primary, 100 * kMs);
  }
  RunUntil(now_ + outage - 300 * kMs);
  // A node that restarts may not know how much of its Raft log is committed.
  const bool promised = confirmed || (global_.members().size() == 2 && !restarts);
  if (promised && bugs_.figures && violation_.empty() &&
      (primary->pg.state != PgState::kStandby || primary->pg.admission != Admission::kClients)) {
    Fail("the former primary serves no reads: " + Describe());
  }
  writes_paused_ = false;
  primary->obstructed = rng_.Chance(1, 2);
  RunUntil(now_ + 5000 * kMs);
  primary->obstructed = false;
  if (!Calm() && violation_.empty()) {
    Fail("not healed after the loss of the majority: " + Describe());
  }
}

}  // namespace pgquorum::failover::sim
