// system.set_hba(): every data node checks a pg_hba.conf, and only then all of them install it
// (docs/design/0031-member-keys.md, "pg_hba.conf"). extension/api/configuration.cpp hands it over.
//
// The waiting call drives all of it, so the task has no timer.
#include <algorithm>
#include <map>
#include <memory>

#include "base/storage/files.h"
#include "bgworkers/consensus/hba_change.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/task.h"
#include "cluster/failover/node_role.h"
#include "cluster/identity/member_rules.h"
#include "router/control.h"
#include "transport/sha256.h"

namespace pgquorum::consensus {
namespace {

// The request may not have arrived, as while a link is made again.
bool IsLinkFailure(const Status& status) {
  return status.sqlstate() == "08006" || status.sqlstate() == "08007";
}

// A request is one of these, and the digest of the offer: a salt and the file.
constexpr std::string_view kHbaCheck = "hba check ";
constexpr std::string_view kHbaInstall = "hba install ";
constexpr std::string_view kHbaDrop = "hba drop ";
constexpr std::string_view kHbaFetch = "hba fetch ";
constexpr char kHbaPending[] = "pending";
constexpr char kHbaDone[] = "done";

constexpr int kHbaCallTimeoutMs = 5000;
constexpr failover::TimeNs kHbaPhaseTime = 25'000 * failover::kMs;
// How long a node refuses other offers, if the node that made one is not heard of again.
constexpr failover::TimeNs kHbaReservation = 2 * kHbaPhaseTime;

Result<hba::ManagedFile> ManagedFileOf(std::string_view offer) {
  return hba::WithManagedLines(offer.substr(std::min(offer.size(), hba::kSaltBytes)),
                               identity::MemberHbaLines(router::kRouterUser));
}

Result<std::string> AnswerOf(const std::optional<Status>& step) {
  return !step || step->ok() ? Result<std::string>(step ? kHbaDone : kHbaPending) : *step;
}

// A witness's or an observer's machine may be trusted less, and a trust line makes a superuser.
bool MayOfferHba(const failover::Member* member) {
  return member != nullptr && RoleOf(member->info) == failover::NodeRole::kFollower;
}

Status HbaBusy() {
  return Status::Error("55006", "another pg_hba.conf is being distributed")
      .WithHint("Try again in a minute.");
}

// One call of system.set_hba(), on the node that was called.
struct HbaDistribution {
  struct Target {
    std::string name;
    PeerQuestion call;
    std::optional<Status> result;  // of this phase
  };

  std::string offer;
  std::string digest;
  std::optional<hba::Session> session;
  bool check_only = false;
  std::string skipped;  // names
  std::map<failover::NodeId, Target> targets;
  std::string_view phase = kHbaCheck;
  failover::TimeNs deadline = 0;

  template <typename Condition>
  std::string Names(Condition wanted) const {
    std::string names;
    for (const auto& [id, target] : targets) {
      if (wanted(target.result.value_or(Status()))) {
        names += (names.empty() ? "" : ", ") + target.name;
      }
    }
    return names;
  }

  // When every target has its result.
  Result<std::string> Conclusion() const {
    const std::string succeeded = Names([](const Status& result) { return result.ok(); });
    for (const auto& [id, target] : targets) {
      const Status failure = target.result.value_or(Status());
      if (failure.ok()) {
        continue;
      }
      const std::string where =
          Names([&](const Status& result) { return result.message() == failure.message(); });
      if (phase == kHbaCheck) {
        return Status::Error(failure.sqlstate(), "pg_hba.conf is refused: " + failure.message())
            .WithDetail("This was found on " + where + ". No node was changed.")
            .WithHint(failure.hint());
      }
      return Status::Error(failure.sqlstate(), "pg_hba.conf is not known to be replaced on " +
                                                   where + ": " + failure.message())
          .WithDetail(succeeded.empty() ? "" : "It is replaced on " + succeeded + ".")
          .WithHint("Repeat the command. system.configuration_drift shows which nodes differ.");
    }
    return (check_only ? "would replace pg_hba.conf on " : "pg_hba.conf is replaced on ") +
           succeeded +
           (skipped.empty() ? "" : "; not on " + skipped + ": repeat the command once all are up");
  }
};

class HbaTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& /*state*/, TaskHost& host) override {
    host_ = &host;
    return failover::kNever;
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (!request.starts_with("hba ")) {
      return std::nullopt;
    }
    if (host_ == nullptr || !state.current) {
      return Status::Error("55000", "the node has not caught up with the Raft log");
    }
    const failover::Member* member = state.cluster.FindMember(caller);
    if (!request.starts_with(kHbaFetch)) {
      return MayOfferHba(member)
                 ? Serve(state, member->id, request)
                 : Status::Error("42501", "only a voting data node may replace pg_hba.conf");
    }
    // The file is fetched, not sent: only the caller of a request is known by its key.
    const std::shared_ptr<HbaDistribution> own = own_.lock();
    if (own == nullptr || member == nullptr || !own->targets.contains(member->id) ||
        request.substr(kHbaFetch.size()) != own->digest) {
      return Status::Error("55000", "the file is no longer offered");
    }
    return own->offer;
  }

  Status Begin(const NodeState& state, const std::shared_ptr<HbaDistribution>& distribution) {
    if (host_ == nullptr || !state.current) {
      return Status::Error("RX000", "this node has not caught up with the Raft log")
          .WithHint("Wait until it has reached a majority of the members.");
    }
    if (!own_.expired()) {
      return HbaBusy();
    }
    own_ = distribution;
    distribution->deadline = state.Now() + kHbaPhaseTime;
    return Status::Ok();
  }

  Outcome Advance(const NodeState& state, HbaDistribution& own) {
    if (!PollTargets(state, own)) {
      return std::nullopt;
    }
    Result<std::string> conclusion = own.Conclusion();
    if (conclusion.ok() && own.phase == kHbaCheck && !own.check_only) {
      own.phase = kHbaInstall;
      own.deadline = state.Now() + kHbaPhaseTime;
      for (auto& [id, target] : own.targets) {
        target.result.reset();
      }
      // All are told in this turn, so a caller that goes away leaves none behind.
      PollTargets(state, own);
      return std::nullopt;
    }
    own.phase = kHbaDrop;
    for (auto& [id, target] : own.targets) {
      target.call = {};
      static_cast<void>(Ask(state, own, id, target));  // a reservation also ends by itself
    }
    return conclusion;
  }

 private:
  // What this node has been offered.
  struct Offer {
    failover::NodeId from;
    std::string digest;
    failover::TimeNs reserved_until = 0;
    PeerQuestion fetch;
    std::optional<HbaChange> change;
  };

  // True when each has its result.
  bool PollTargets(const NodeState& state, HbaDistribution& own) {
    bool complete = true;
    for (auto& [id, target] : own.targets) {
      if (target.result) {
        continue;
      }
      const Result<std::string> answer = Ask(state, own, id, target);
      if (answer.ok() && answer.value() == kHbaDone) {
        target.result = Status::Ok();
      } else if (answer.status().sqlstate() == "0A000") {
        target.result = Status::Error("0A000", "the node runs an older pgquorum")
                            .WithHint("Finish the upgrade first.");
      } else if (!answer.ok() && !IsLinkFailure(answer.status())) {
        target.result = answer.status();
      } else if (state.Now() >= own.deadline) {
        target.result = Status::Error("08006", "the node did not answer in time");
      }
      complete = complete && target.result.has_value();
    }
    return complete;
  }

  // Asks again as long as the node has not decided.
  Result<std::string> Ask(const NodeState& state, const HbaDistribution& own, failover::NodeId node,
                          HbaDistribution::Target& target) {
    const std::string request = std::string(own.phase) + own.digest;
    if (node == state.self) {
      return Serve(state, node, request);
    }
    Result<std::string> answer = target.call.Take().value_or(std::string(kHbaPending));
    const bool undecided =
        answer.ok() ? answer.value() == kHbaPending : IsLinkFailure(answer.status());
    if (undecided && !target.call.open()) {
      target.call.Ask(host_->peer_transport(), node, request, kHbaCallTimeoutMs);
    }
    return answer;
  }

  Result<std::string> Serve(const NodeState& state, failover::NodeId from,
                            const std::string& request) {
    const std::string digest = request.substr(request.rfind(' ') + 1);
    const bool known = offer_.from == from && offer_.digest == digest;
    if (request.starts_with(kHbaDrop)) {
      offer_.reserved_until = known ? 0 : offer_.reserved_until;
      return std::string(kHbaDone);
    }
    if (request.starts_with(kHbaInstall) && known && offer_.change) {
      return AnswerOf(offer_.change->Install());
    }
    if (!request.starts_with(kHbaCheck)) {
      return Status::Error("55000", "the node has restarted, or was offered another file");
    }
    if (!known) {
      // A node distributes one file at a time, so its next one ends its last.
      if (offer_.from != from && state.Now() < offer_.reserved_until) {
        return HbaBusy();
      }
      if (offer_.change && offer_.change->Installing()) {
        return std::string(kHbaPending);
      }
      offer_ = {from, digest, state.Now() + kHbaReservation, {}, std::nullopt};
    }
    if (const Status fetched = offer_.change ? Status::Ok() : Fetch(state); !fetched.ok()) {
      return fetched;
    }
    return AnswerOf(offer_.change ? offer_.change->Check() : std::nullopt);
  }

  // Sets offer_.change once the file is here.
  Status Fetch(const NodeState& state) {
    const std::shared_ptr<HbaDistribution> own = offer_.from == state.self ? own_.lock() : nullptr;
    const Outcome offer = own != nullptr ? Outcome(own->offer) : offer_.fetch.Take();
    if (!offer || IsLinkFailure(offer->status())) {
      if (!offer_.fetch.open()) {
        offer_.fetch.Ask(host_->peer_transport(), offer_.from,
                         std::string(kHbaFetch) + offer_.digest, kHbaCallTimeoutMs);
      }
      return Status::Ok();
    }
    if (!offer->ok() || transport::Sha256Hex(offer->value()) != offer_.digest) {
      return offer->ok() ? Status::Error("XX001", "another file arrived than was offered")
                         : offer->status();
    }
    Result<hba::ManagedFile> file = ManagedFileOf(offer->value());
    if (!file.ok()) {
      return file.status();
    }
    offer_.change.emplace(std::move(file).value(), own != nullptr ? own->session : std::nullopt);
    return Status::Ok();
  }

  TaskHost* host_ = nullptr;
  std::weak_ptr<HbaDistribution> own_;  // gone when its caller stops waiting
  Offer offer_;
};

Status CheckMayDistribute(const NodeState& state) {
  if (!MayOfferHba(state.cluster.FindMember(state.self))) {
    return Status::Error("55000", "only a voting data node may replace pg_hba.conf")
        .WithHint("Connect to the primary, or to a standby that is not an observer.");
  }
  return SettingInForce("pgquorum.tls") != "off"
             ? Status::Ok()
             : Status::Error("55000", "pg_hba.conf is not distributed while pgquorum.tls is off")
                   .WithDetail("The nodes could not tell who sends it.")
                   .WithHint("Edit the file on each node.");
}

Result<CommandPlan> SetHba(const FunctionCall& call, const NodeState& state) {
  const Status allowed = CheckMayDistribute(state);
  Result<std::string> offer =
      allowed.ok()
          ? identity::ReadFile(call.Text("file").value_or(""), hba::kSaltBytes + hba::kMaxFileBytes)
          : allowed;
  const auto file = offer.ok() ? ManagedFileOf(offer.value()) : offer.status();
  if (!file.ok()) {
    return file.status();
  }
  const auto own = std::make_shared<HbaDistribution>();
  own->offer = std::move(offer).value();
  own->digest = transport::Sha256Hex(own->offer);
  own->check_only = call.Bool("check_only").value_or(true);
  if (const std::optional<std::string> login = call.Text("login")) {
    own->session = {*login, call.Text("database").value_or(""), call.Text("address").value_or(""),
                    call.Bool("tls").value_or(false), call.Bool("has_password").value_or(true)};
  }
  for (const auto& [id, member] : state.cluster.members()) {
    if (member.data() && state.FreshReport(id) != nullptr) {
      own->targets[id].name = member.info.name;
    } else if (member.data()) {
      own->skipped += (own->skipped.empty() ? "" : ", ") + member.info.name;
    }
  }
  if (!own->skipped.empty() && !call.Bool("skip_down").value_or(false)) {
    return Status::Error("55000", "pg_hba.conf cannot be checked on " + own->skipped)
        .WithDetail("It is down or cut off. No node was changed.")
        .WithHint("Start it, or leave it out with skip_down => true (--skip-down).");
  }
  if (Status begun = TaskOf<HbaTask>().Begin(state, own); !begun.ok()) {
    return begun;
  }
  CommandPlan plan;
  plan.change.object = "pg_hba.conf";
  plan.completion = [own](const NodeState& now) { return TaskOf<HbaTask>().Advance(now, *own); };
  return plan;
}

const RegisteredTask<HbaTask> kHbaTask;
const RegisteredCommand kSetHba("set_hba", SetHba);

}  // namespace
}  // namespace pgquorum::consensus
