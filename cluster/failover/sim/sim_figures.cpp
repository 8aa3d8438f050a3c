// Liveness: what a run ends with, healed. One fault alone, with the default settings, and the
// write outage that the users are promised, in virtual time.
#include <algorithm>

#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {
namespace {

constexpr TimeNs kAfterKill = 1000 * kMs;
constexpr TimeNs kAfterSilence = 3000 * kMs;
// The figures hold with any value of it.
constexpr char kPreference[] = "pgquorum.preferred_standbys";

}  // namespace

// Chaos may have changed them; an empty value is the default.
void World::DefaultSettings() {
  for (const auto& [key, value] : std::map<std::string, std::string>(global_.setting_values())) {
    if (key != kPreference) {
      SetForAll(key, "");
    }
  }
}

// Nobody is stopped any more, everybody is back, and no slow link still delivers: heartbeats of
// seconds ago would keep a leader alive that is gone.
bool World::Calm() {
  TimeNs until = std::max(now_, last_slow_arrival_);
  for (const Node& node : nodes_) {
    until = std::max({until, node.worker_paused_until, node.pg_paused_until});
  }
  RunUntil(until + 500 * kMs);
  // The witness too, and whoever has just come back has heard from a leader: a fault on top of an
  // absent Raft voter is two faults.
  auto heard = [](const Node& node) { return node.left || (node.up && node.raft.current); };
  return RunUntil(now_ + kPatience, [this, heard] {
    return AllJoined() && std::all_of(nodes_.begin(), nodes_.end(), heard);
  });
}

// Once it is calm: the cluster has its default settings, and could do without its primary.
bool World::CanFailOver() {
  const bool calm = Calm();
  const Node* primary = SettledPrimary();
  return violation_.empty() && calm && primary != nullptr && global_.rule().voters.size() >= 2 &&
         primary->raft.machine->voters().current.size() >= 3 &&
         global_.setting_values().size() == global_.setting_values().count(kPreference);
}

// The fault, then a new primary that clients can use in time, then everybody back.
void World::CheckFigures() {
  if (!bugs_.figures || !CanFailOver()) {
    return;
  }
  Node* primary = SettledPrimary();
  TimeNs began = now_;
  TimeNs allowed = kAfterSilence;
  Point what = Point::kFigureStopped;
  switch (rng_.Below(3)) {
    case 0:
      what = Point::kFigureKilled;
      allowed = kAfterKill;
      KillNode(*primary, 4000 * kMs);
      break;
    case 1:
      what = Point::kFigureCutOff;
      CutOff(*primary, 4000 * kMs);
      break;
    default:
      primary->worker_paused_until = primary->pg_paused_until = now_ + 4000 * kMs;
  }
  Trace(Name(what));
  bool in_time = RunUntil(began + allowed, [this, primary] {
    Node* next = SettledPrimary();
    return next != nullptr && next != primary;
  });
  coverage_.HitFigure(what, now_ - began);
  if (violation_.empty() && !in_time) {
    Fail(std::string(Name(what)) + ": writes stood still for more than " +
         std::to_string(allowed / kMs) + " ms: " + Describe());
  }
  if (!violation_.empty()) {
    return;
  }
  RunUntil(began + 5000 * kMs);
  if (violation_.empty() && !RunUntil(now_ + kPatience, [this] { return AllJoined(); }) &&
      violation_.empty()) {
    Fail(std::string("not healed after ") + Name(what) + ": " + Describe());
  }
}

std::string World::Describe() {
  std::string text = global_.ToText();
  for (Node& node : nodes_) {
    text += std::to_string(node.id.value()) + ": " +
            (node.up && node.agent ? std::string(ToString(node.agent->state())) : "down") + " " +
            ToString(node.pg.state) + " " + (node.agent ? node.agent->detail() : "");
    if (IsLeader(node)) {
      RaftView view = ViewRaft(node);
      text += ", raft leader, waits for \"" + node.waiting_for + "\", " +
              raft::ToString(node.raft.core->configuration()) +
              (view.change_pending ? ", changing" : "") + (view.caught_up ? "" : ", behind");
    }
    text += node.worker_paused_until > now_ ? ", stopped\n" : "\n";
  }
  return text;
}

}  // namespace pgquorum::failover::sim
