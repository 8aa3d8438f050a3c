#include "cluster/failover/login_evidence.h"

#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

bool Admits(LoginOutcome outcome, LoginNeed need) {
  return outcome == LoginOutcome::kAccepted ||
         (outcome == LoginOutcome::kClientDenied && need == LoginNeed::kStandbys);
}

// A server whose accept queue overflows drops connections as a firewall does.
bool Fails(const CoordinatorInputs& in, NodeId node, const Login& login) {
  const std::optional<Logins>& own = AnyReport(in, node)->logins;
  const bool crowded = own && own->crowded && !PGQUORUM_FAILOVER_BUG(kCrowdIgnored);
  return IsFailure(login.outcome) && !(crowded && login.outcome == LoginOutcome::kUnreachable);
}

bool FailsLastingly(const CoordinatorInputs& in, NodeId node, const Login& login, LoginNeed need) {
  return login.lasting && Fails(in, node, login) && !Admits(login.outcome, need);
}

}  // namespace

bool MakesLogins(const ClusterState& cluster, const Member& member) {
  return member.info.voting && member.state == MemberState::kActive &&
         !IsFenced(cluster, member.id);
}

bool IsFailure(LoginOutcome outcome) {
  return outcome != LoginOutcome::kAccepted &&
         (outcome != LoginOutcome::kBusy || PGQUORUM_FAILOVER_BUG(kBusyIsDead));
}

std::vector<Attempt> AttemptsAt(const CoordinatorInputs& in, NodeId node) {
  std::vector<Attempt> attempts;
  const NodeReport* target = AnyReport(in, node);
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (target == nullptr || id == node || report == nullptr || !report->logins) {
      continue;
    }
    const auto found = report->logins->last.find(node);
    if (found != report->logins->last.end() && found->second.boot == target->boot &&
        MakesLogins(in.cluster, member)) {
      attempts.push_back({&member, &found->second});
    }
  }
  return attempts;
}

bool MajorityLockedOut(const CoordinatorInputs& in, bool lasting) {
  const Appointment& app = in.cluster.appointment();
  if (!app.settled || in.cluster.recruiting()) {
    return false;
  }
  const auto failing = std::ranges::count_if(AttemptsAt(in, app.node), [&](const Attempt& attempt) {
    const Login& login = *attempt.login;
    return login.boot == app.boot && Fails(in, app.node, login) && (login.lasting || !lasting);
  });
  const auto voting = std::ranges::count_if(in.cluster.members(), [](const auto& member) {
    return member.second.info.voting && member.second.state == MemberState::kActive;
  });
  return 2 * failing > voting || (failing > 0 && PGQUORUM_FAILOVER_BUG(kOneComplaintSuffices));
}

bool LockedOut(const CoordinatorInputs& in, NodeId member, NodeId node) {
  return std::ranges::any_of(AttemptsAt(in, node), [&](const Attempt& attempt) {
    return attempt.by->id == member &&
           FailsLastingly(in, node, *attempt.login, LoginNeed::kStandbys);
  });
}

std::string WhyNoLogin(const CoordinatorInputs& in, NodeId node, LoginNeed need) {
  const Login* failed = nullptr;
  for (const Attempt& attempt : AttemptsAt(in, node)) {
    if (!attempt.by->data()) {
      continue;
    }
    if (!FailsLastingly(in, node, *attempt.login, need)) {
      return "";
    }
    failed = failed == nullptr ? attempt.login : failed;
  }
  return failed == nullptr ? "" : "other members cannot log in to it: " + failed->error;
}

std::string ObstacleOf(const CoordinatorInputs& in, const NodeReport& report) {
  if (Obstructed(report)) {
    return report.readiness.obstacle;
  }
  // It has restarted since, and nobody has tried the new start.
  if (RevokedAsUnreachable(in.cluster, report.node)) {
    return "it was replaced because it accepted no connections";
  }
  return WhyNoLogin(in, report.node, LoginNeed::kStandbys);
}

bool LoginProven(const CoordinatorInputs& in, NodeId node, LoginNeed need) {
  const uint32_t acks = in.cluster.settings().async() ? 0 : in.cluster.MinAcks();
  // A witness is turned away before its role is looked at. It speaks only for a primary that
  // cannot, and only where no standby is needed.
  const bool witness_counts = acks == 0 && need == LoginNeed::kClientsToo;
  const auto counts = [&](const Member& member) { return member.data() || witness_counts; };
  auto proofs = std::ranges::count_if(AttemptsAt(in, node), [&](const Attempt& attempt) {
    return counts(*attempt.by) && attempt.login->proof && Admits(attempt.login->outcome, need);
  });
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    proofs += id != node && report != nullptr && !report->logins && counts(member) ? 1 : 0;
  }
  return (proofs >= std::max<int64_t>(1, acks) && WhyNoLogin(in, node, need).empty()) ||
         PGQUORUM_FAILOVER_BUG(kSuccessorUnproven);
}

}  // namespace pgquorum::failover
