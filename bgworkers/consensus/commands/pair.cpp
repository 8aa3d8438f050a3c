// The system.dr_*() functions of a pair of clusters.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/join_token.h"
#include "bgworkers/consensus/pair_health.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/key_records.h"
#include "cluster/failover/pair_orders.h"

namespace pgquorum::consensus {
namespace {

Status CheckCanPair(const failover::ClusterState& cluster) {
  if (cluster.pair().term != 0) {
    return Status::Error("55000",
                         "this cluster is paired with " + cluster.partner().name + " already")
        .WithHint("pgquorum dr detach on the primary cluster ends the pair.");
  }
  if (HasFusionStorage()) {
    return Status::Error("0A000", kFusionStaysBehind);
  }
  if (SettingInForce("pgquorum.tls") == "off" || !HasKeyRecords(cluster)) {
    return Status::Error("55000", "a pair needs pgquorum.tls, and the keys of all members")
        .WithHint("system.member_keys has them once every node runs pgquorum 0.2.0 or later.");
  }
  return Status::Ok();
}

Result<CommandPlan> CreatePairingToken(const FunctionCall& call, const NodeState& state) {
  const int64_t lifetime_ms = call.Integer("lifetime").value_or(0);
  Status possible = CheckTokenLifetime(lifetime_ms / 1000);
  possible = possible.ok() ? CheckCanPair(state.cluster) : possible;
  const Result<transport::JoinToken> token = possible.ok() ? NewJoinToken(state.cluster) : possible;
  if (!token.ok()) {
    return token.status();
  }
  const int64_t now_us = UnixMicroseconds();
  return CommandPlan{
      failover::IssueToken{transport::HashOfUse(token.value().secret, transport::kPairingUse),
                           now_us + lifetime_ms * 1000, failover::MemberKind::kData, now_us},
      [text = token.value().Format()](const NodeState&) { return Outcome(text); }};
}

Outcome AwaitWriter(const NodeState& state, const std::string& remark) {
  if (state.cluster.pair().role == failover::PairRole::kDeposed) {
    return Status::Error("RX101", WhyNoWriter(PairInputs(state)));
  }
  const std::string writer = PairWriter(state);
  return writer.empty() ? std::nullopt : Outcome(writer + " is the primary" + remark);
}

bool StopsForHandover(const NodeState& state) {
  return state.cluster.recruiting() && state.cluster.recruiting()->from == state.self;
}

Result<CommandPlan> SwitchClusters(const FunctionCall& call, const NodeState& state) {
  const failover::ClusterState& cluster = state.cluster;
  const bool was_primary = cluster.IsPrimaryCluster();
  const std::string& from = was_primary ? cluster.name() : cluster.partner().name;
  const std::string& to = was_primary ? cluster.partner().name : cluster.name();
  if (const std::string named = call.Text("cluster").value_or(cluster.name());
      cluster.paired() && named != to) {
    return Status::Error("22023", "\"" + named + "\" is not the standby cluster")
        .WithHint("Name the cluster that shall take over: " + to + ".");
  }
  const Result<failover::ChangePair> begin = PlanClusterSwitchover(PairInputs(state));
  if (!begin.ok()) {
    return begin.status();
  }
  const auto ended = [was_primary](const NodeState& now) -> Outcome {
    if (StopsForHandover(now)) {
      return std::string();
    }
    if (now.cluster.pair().switching) {
      return std::nullopt;
    }
    if (now.cluster.IsPrimaryCluster() == was_primary) {
      return Status::Error("RX100", "the clusters keep their roles: " + now.cluster.pair().failure);
    }
    return AwaitWriter(now, "");
  };
  return CommandPlan{begin.value(),
                     ended,
                     "would switch over from cluster " + from + " to " + to,
                     {"primary cluster", from, to},
                     StopsForHandover};
}

std::string DescribePairLoss(const NodeState& state) {
  const PairHealth health = JudgePair(state);
  const std::string other = "cluster " + state.cluster.partner().name;
  if (!health.silence || !health.lag_bytes) {
    return "It is not known which commits of " + other + " are missing here.";
  }
  const auto in_ms = [](failover::TimeNs time) {
    return std::to_string(time / failover::kMs) + " ms";
  };
  return std::to_string(*health.lag_bytes) + " bytes of WAL are known to be missing" +
         (health.lag && *health.lag_bytes > 0 ? ", written in the last " + in_ms(*health.lag)
                                              : "") +
         ". What " + other + " has committed since its last answer, " + in_ms(*health.silence) +
         " ago, is not known.";
}

Status CheckPartnerSilence(const NodeState& state, int64_t wanted_ms) {
  const int64_t least_ms =
      (failover::kPartnerTimeout + PartnerGrace(state.cluster.settings())) / failover::kMs;
  if (wanted_ms < least_ms) {
    return Status::Error("22023", "unreachable_for must be at least " +
                                      std::to_string((least_ms + 999) / 1000) + " seconds");
  }
  if (Status paired = CheckPaired(state.cluster); !paired.ok()) {
    return paired;
  }
  const std::optional<failover::TimeNs> silence = JudgePair(state).silence;
  if (silence && *silence / failover::kMs >= wanted_ms) {
    return Status::Ok();
  }
  return Status::Error("RX100", "cluster " + state.cluster.partner().name +
                                    " is not known to be unreachable for so long")
      .WithDetail(silence ? "It answered " + std::to_string(*silence / failover::kMs) + " ms ago."
                          : "It has not answered since this node started.");
}

Result<CommandPlan> PromoteCluster(const FunctionCall& call, const NodeState& state) {
  const failover::ClusterState& cluster = state.cluster;
  if (const auto wanted_ms = call.Integer("unreachable_for")) {
    if (Status silent = CheckPartnerSilence(state, *wanted_ms); !silent.ok()) {
      return silent;
    }
  }
  if (cluster.IsPrimaryCluster() || PartnerIsActive(PairInputs(state))) {
    return SwitchClusters(call, state);
  }
  const std::string loss = DescribePairLoss(state);
  const std::string& other = cluster.partner().name;
  if (!call.Bool("force").value_or(false)) {
    return Status::Error("RX100", "no primary of cluster " + other + " answers")
        .WithDetail(loss)
        .WithHint(
            "Make sure that it takes no writes. Then go on without it: force => true, or --force.");
  }
  const Result<failover::ChangePair> promotion = PlanForcedPromotion(PairInputs(state));
  if (!promotion.ok()) {
    return promotion.status();
  }
  return CommandPlan{promotion.value(),
                     [loss](const NodeState& now) { return AwaitWriter(now, ". " + loss); },
                     "would go on without cluster " + other + ". " + loss,
                     {"primary cluster", other, cluster.name()}};
}

Result<CommandPlan> ReinstateCluster(const FunctionCall& /*call*/, const NodeState& state) {
  const Result<failover::ChangePair> change = PlanReinstatement(PairInputs(state));
  if (!change.ok()) {
    return change.status();
  }
  const std::string loss = "up " + std::to_string(DivergedBytes(state).value_or(0)) +
                           " bytes of WAL to follow cluster " + state.cluster.partner().name;
  const auto done = [loss](const NodeState&) {
    return Outcome("the nodes give " + loss +
                   "; system.lost_transactions lists the commits after their rewind");
  };
  return CommandPlan{change.value(),
                     done,
                     "would give " + loss,
                     {"cluster role", "deposed", "standby"},
                     [](const NodeState&) { return true; }};
}

Result<CommandPlan> ResumeCluster(const FunctionCall& call, const NodeState& state) {
  const Result<failover::ChangePair> change = PlanResumption(PairInputs(state));
  if (!change.ok()) {
    return change.status();
  }
  if (!call.Bool("confirm").value_or(false)) {
    return Status::Error("55000", "both clusters would take writes if cluster " +
                                      state.cluster.partner().name + " was promoted")
        .WithHint("Make sure that it was not. Then say so: confirm => true, or --confirm.");
  }
  return CommandPlan{change.value(), [](const NodeState& now) { return AwaitWriter(now, ""); }};
}

Result<CommandPlan> DetachCluster(const FunctionCall& /*call*/, const NodeState& state) {
  if (Status paired = CheckPaired(state.cluster); !paired.ok()) {
    return paired;
  }
  if (const std::string why = WhyNoWriter(PairInputs(state)); !why.empty()) {
    return Status::Error("55000", "only the primary cluster can end the pair, while it may write")
        .WithDetail("This one may not: " + why + ".");
  }
  CommandPlan plan{failover::SetPartner()};
  plan.summary = "would forget cluster " + state.cluster.partner().name;
  plan.change = {"standby cluster", state.cluster.partner().name, ""};
  return plan;
}

const RegisteredCommand kPairingToken("dr_token", CreatePairingToken);
const RegisteredCommand kSwitchClusters("dr_switchover", SwitchClusters);
const RegisteredCommand kPromoteCluster("dr_promote", PromoteCluster);
const RegisteredCommand kReinstateCluster("dr_reinstate", ReinstateCluster);
const RegisteredCommand kResumeCluster("dr_resume", ResumeCluster);
const RegisteredCommand kDetachCluster("dr_detach", DetachCluster);

}  // namespace
}  // namespace pgquorum::consensus
