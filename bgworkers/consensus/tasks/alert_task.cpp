#include "bgworkers/consensus/tasks/alert_task.h"

#include <unistd.h>

#include <algorithm>

#include "base/storage/replace_file.h"
#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/tasks/alert_facts.h"
#include "bgworkers/consensus/wall_clock.h"
#include "base/storage/files.h"
#include "pgcommon/stats_memory.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {
namespace {

constexpr char kLocalAlertsFile[] = "alerts";
constexpr failover::TimeNs kAlertInterval = 200 * failover::kMs;
constexpr failover::TimeNs kBusyAlertInterval = 20 * failover::kMs;
constexpr failover::TimeNs kRefusedWritePause = 1'000 * failover::kMs;

bool AnsweredLately(const NodeState& state, failover::NodeId node) {
  const failover::Settings& settings = state.cluster.settings();
  return state.FreshReport(node) != nullptr &&
         state.FindPeer(node)->Age(state.Now()) <=
             std::max(settings.failure_timeout, 3 * settings.heartbeat_interval);
}

bool HearsMajority(const NodeState& state) {
  const std::vector<failover::NodeId>& voters = state.raft_voters.current;
  const auto heard = std::count_if(voters.begin(), voters.end(), [&](failover::NodeId node) {
    return AnsweredLately(state, node);
  });
  return 2 * static_cast<std::size_t>(heard) > voters.size();
}

const RegisteredTask<AlertTask> kAlertTask;

}  // namespace

alerts::Beacons PeerBeacons(const NodeState& state) {
  alerts::Beacons beacons;
  for (const auto& [id, member] : state.cluster.members()) {
    if (id == state.self || !AnsweredLately(state, id)) {
      continue;
    }
    if (auto beacon = alerts::DecodeBeacon(state.Gossip(id, alerts::kGossipTopic))) {
      beacons.emplace(id, std::move(*beacon));
    }
  }
  return beacons;
}

const alerts::Catalog& AlertTask::CatalogOf(const NodeState& state) {
  catalog_.Refresh(state.cluster.records());
  return catalog_;
}

void AlertTask::Load(const TaskHost& host) {
  started_us_ = UnixMicroseconds();
  path_ = host.state_directory() + "/" + kLocalAlertsFile;
  const Result<std::optional<std::string>> content = identity::ReadFileIfThere(path_);
  std::optional<alerts::Alerts> local = std::nullopt;
  if (content.ok()) {
    local = content.value() ? alerts::DecodeAlerts(*content.value()) : alerts::Alerts();
  }
  if (!local) {
    NoteFileRepair(path_, "it is unreadable, so this node's own alerts are raised anew");
    unlink(path_.c_str());
  }
  auto seed = static_cast<uint64_t>(started_us_);
  (void)pg_strong_random(&seed, sizeof(seed));
  engine_.emplace(seed, local.value_or(alerts::Alerts()));
}

void AlertTask::Save() {
  Status saved;
  if (engine_->local().empty()) {
    unlink(path_.c_str());
  } else {
    // Not flushed, because the worker's loop must not wait for the disk. What a power failure
    // leaves fails its checksum.
    saved = ReplaceFile(path_, alerts::Encode(engine_->local()), {.durable = false});
  }
  if (unsaved_ || !saved.ok()) {
    Complain(saved.message());
  }
  unsaved_ = !saved.ok();
}

void AlertTask::Complain(const std::string& problem) {
  if (std::exchange(problem_, problem) != problem && !problem.empty()) {
    ereport(WARNING, (errmsg("pgquorum: alerts: %s", problem.c_str())));
  }
}

failover::TimeNs AlertTask::Step(const NodeState& state, TaskHost& host) {
  const failover::TimeNs now = state.Now();
  if (now < paused_until_) {
    return paused_until_;
  }
  if (!engine_) {
    Load(host);
  }
  const bool has_channels = !state.cluster.records().InSpace(alerts::kChannelSpace).empty();
  for (auto& [claim, result] : monitor_.Step(has_channels, now)) {
    Finish(claim, std::move(result), now);
  }
  const alerts::Engine::Inputs inputs = {
      .records = state.cluster.records(),
      .self = state.self,
      .self_name = state.cluster.NameOf(state.self),
      .now = now,
      .unix_us = UnixMicroseconds(),
      .is_leader = state.IsLeader(),
      .has_leader = state.current && static_cast<bool>(state.raft->leader),
      .hears_majority = HearsMajority(state),
      .able = !has_channels || monitor_.running(),
      .peers = PeerBeacons(state),
      .observe = [&](bool has_quorum) {
        const int64_t up_ns = (UnixMicroseconds() - started_us_) * 1000;
        return Observe(state, has_quorum, up_ns >= alerts::QuorumWatch::kStartGrace);
      }};
  // A node that leaves would soon report that it has lost its cluster.
  const failover::Member* self = state.cluster.FindMember(state.self);
  const bool stays = self != nullptr && self->state != failover::MemberState::kLeaving;
  if (stays) {
    Carry(engine_->Step(inputs), state, host);
  }
  const bool in_use = stays && engine_->catalog().in_use();
  host.Gossip(alerts::kGossipTopic, in_use ? alerts::Encode(engine_->beacon()) : "");
  host.Gossip(kSiteTopic, in_use ? SiteGossip(state.Now()) : "");
  host.Gossip(kShardingTopic, in_use ? ShardingGossip() : "");
  Report();
  return now + (engine_->busy() ? kBusyAlertInterval : kAlertInterval);
}

void AlertTask::Carry(const alerts::Engine::Outputs& outputs, const NodeState& state,
                      TaskHost& host) {
  const failover::TimeNs now = state.Now();
  if (outputs.local_changed || unsaved_) {
    Save();
  }
  for (alerts::Job job : outputs.jobs) {
    job.cluster = state.cluster.name();
    targets_[job.claim] = job.target;
    if (!monitor_.Post(job, now)) {
      Finish(job.claim, {alerts::JobResult::Kind::kUnreachable, "the monitor worker does not run"},
             now);
    }
  }
  for (const failover::PutRecord& write : outputs.writes) {
    host.Propose(write, [this, now](const Status& status) {
      engine_->Written();
      // A conflict or an election passes by itself; a full record store does not.
      if (status.sqlstate() == "53400" || status.sqlstate() == "55000") {
        paused_until_ = now + kRefusedWritePause;
        Complain(status.message());
      } else if (status.ok()) {
        Complain("");
      }
    });
  }
}

void AlertTask::Finish(uint32_t claim, alerts::JobResult result, failover::TimeNs now) {
  const bool sent = result.kind == alerts::JobResult::Kind::kSent;
  if (!sent) {
    ereport(LOG, (errmsg("pgquorum: could not notify %s: %s", targets_[claim].c_str(),
                         result.error.c_str())));
  }
  shared::AlertCounters& counters = shmem::AttachStats()->alerts;
  (sent ? counters.sent : counters.failed).fetch_add(1);
  targets_.erase(claim);
  engine_->Finished(claim, std::move(result), now);
}

// To the server log and to the statistics.
void AlertTask::Report() {
  uint32_t pending = 0;
  uint32_t firing = 0;
  std::size_t queued = 0;
  for (const alerts::Alerts* all : {&engine_->catalog().alerts, &engine_->local()}) {
    for (const auto& [id, alert] : *all) {
      pending += alert.state == alerts::State::kPending ? 1 : 0;
      firing += alert.state == alerts::State::kFiring ? 1 : 0;
      queued += alert.OpenNotifications();
      if (std::exchange(logged_[id], alert.state) != alert.state &&
          alert.ChangedUs() > started_us_ &&
          (alert.state == alerts::State::kFiring || alert.state == alerts::State::kResolved)) {
        const bool fires = alert.state == alerts::State::kFiring;
        ereport(fires ? WARNING : LOG,
                (errmsg("pgquorum: alert \"%s\" on %s is %s", alert.rule.c_str(),
                        alert.subject.c_str(), alerts::ToString(alert.state)),
                 fires ? errdetail("%s", alert.value.c_str()) : 0));
      }
    }
  }
  std::erase_if(logged_, [this](const auto& one) { return engine_->Find(one.first) == nullptr; });
  shared::AlertCounters& counters = shmem::AttachStats()->alerts;
  const uint64_t dropped = engine_->dispatcher().dropped();
  counters.rules.store(engine_->catalog().rules.size());
  counters.pending.store(pending);
  counters.firing.store(firing);
  counters.queued.store(queued);
  counters.queue_limit.store(alerts::Dispatcher::kMaxQueued);
  counters.dropped.fetch_add(dropped - std::exchange(reported_drops_, dropped));
}

}  // namespace pgquorum::consensus
