#include "cluster/failover/pair_sim/world.h"

#include <algorithm>
#include <cstdio>

#include "cluster/failover/accepted_loss.h"
#include "cluster/failover/pair_orders.h"

namespace pgquorum::failover::pair_sim {
namespace {

constexpr TimeNs kTick = 100 * kMs;

void Promise(Wal& promised, const Wal& wal, std::size_t end) {
  while (promised.size() < end) {
    promised.push_back(wal[promised.size()]);
  }
}

void Stop(Server& server, TimeNs until) {
  server.agent.reset();
  server.down_until = until;
}

}  // namespace

const char* Name(Point point) {
  constexpr std::array kNames = {"switched-over", "called-off", "offer-refused", "tail-fetched",
                                 "forced",        "deposed",    "rewound",       "awaited-partner"};
  return kNames.at(static_cast<std::size_t>(point));
}

// Null unless that node sends data to this one now (extension/member/partner_guard.cpp).
const Server* World::SourceOf(Side& side, const Server& server, NodeId node) {
  Side& home = IsPartnerNode(node) ? Other(side) : side;
  const Server& source = home.At(node);
  if (!source.agent || now_ < server.stalled_until) {
    return nullptr;
  }
  const bool offers =
      home.state.pair().role == PairRole::kDemoted && source.agent->state() == AgentState::kPledged;
  return &home == &side || (now_ >= side.deaf_until && (source.served || offers)) ? &source
                                                                                  : nullptr;
}

void World::Stream(Side& side, Server& server) {
  const NodeId upstream = server.facts.upstream;
  const Server* source = upstream ? SourceOf(side, server, upstream) : nullptr;
  server.facts.receiver_running = source != nullptr && source->Holds(server.wal);
  if (!server.facts.receiver_running || (chaos_ && random_.Chance(1, 3))) {
    return;
  }
  std::size_t end = source->wal.size();
  if (IsPartnerNode(upstream) && source->served) {
    end = bugs_.unconfirmed_sent ? end : Other(side).Confirmed(*source);
    Promise(Other(side).promised, source->wal, end);
  } else if (IsPartnerNode(upstream) && end > server.wal.size()) {
    coverage_.Hit(Point::kTailFetched);
  }
  server.Extend(source->wal, end);
}

void World::Write(Side& side, Server& primary) {
  if (!primary.Holds(side.promised)) {
    return Fail("P2, P4: the primary of " + side.state.name() +
                " lacks what was acknowledged or shown");
  }
  const std::size_t confirmed = side.Confirmed(primary);
  Promise(side.promised, primary.wal, confirmed);
  if (confirmed > 0) {
    side.acknowledged.insert(primary.wal[confirmed - 1].uid);
  }
  primary.facts.list_confirmed = primary.facts.list_confirmed || confirmed >= side.promised.size();
  // A worker that restarts with an old state can open the gate again after a drain.
  if (random_.Chance(1, primary.facts.gate_open ? 2 : 8)) {
    primary.Append(primary.facts.history.timeline, random_);
  }
}

void World::CheckRewind(Side& side, const Server& server, const Server& source, NodeId source_id) {
  const bool kept = MustKeepWal(side.state, server.facts.history.timeline, source_id);
  for (auto lost = std::ranges::mismatch(server.wal, source.wal).in1; lost != server.wal.end();
       ++lost) {
    if (side.acknowledged.erase(lost->uid) != 0 && !kept) {
      Fail("R7: a rewind discards an acknowledged commit that no node has saved");
    }
  }
}

void World::StepServer(Side& side, Server& server) {
  Stream(side, server);
  const AgentOutput out = server.agent->Step(
      {side.state, server.facts, server.peers, now_, side.leader != nullptr ? kNever : 0});
  server.report = out.report;
  for (const Action& action : out.actions) {
    const auto* rewind = std::get_if<Rewind>(&action);
    const Server* source = rewind != nullptr ? SourceOf(side, server, rewind->source) : nullptr;
    if (source != nullptr && source->facts.pg == PgState::kPrimary) {
      coverage_.Hit(Point::kRewound, IsPartnerNode(rewind->source) ? 1 : 0);
      CheckRewind(side, server, *source, rewind->source);
      server.wal = source->wal;
      return Stop(server, Soon(500));
    }
    // A slow disk: the agent asks again.
    if (!chaos_ || !std::holds_alternative<WritePledge>(action) || random_.Chance(2, 3)) {
      server.Execute(action, random_);
    }
  }
  if (server.agent && server.served) {
    Write(side, server);
  }
}

void World::Poll(Side& side, Server& asker, const Server& asked) {
  Answer& answer = answers_[{&asker, &asked}];
  if (now_ < answer.arrives) {
    return;
  }
  if (std::exchange(answer.asker, BootId()) == asker.facts.boot) {
    Accept(asker.peers, std::move(answer.status), now_);
  }
  const Side& other = Other(side);
  if (asked.agent && now_ >= side.deaf_until &&
      side.state.FindPartnerNode(MirrorId(asked.id)) != nullptr) {
    answer = {
        Soon(chaos_ && random_.Chance(1, 20) ? 2500 : 300), asker.facts.boot,
        StatusForPartner(other.state, asked.report, other.leader == &asked ? other.raft.term : 0)};
    if (side.state.partner().nodes.size() < kNodes) {
      answer.status.cluster = DescribeCluster(other.state, "");
    }
  }
}

void World::CheckRoleChange(Side& side, const PairState& before, const ChangePair& change) {
  const PairState& next = change.next;
  const bool promoted = next.role == PairRole::kPrimary && before.role != next.role;
  coverage_.Hit(Point::kCalledOff,
                before.role == next.role && before.switching && !next.switching ? 1 : 0);
  coverage_.Hit(Point::kDeposed, next.role == PairRole::kDeposed ? 1 : 0);
  coverage_.Hit(Point::kOfferRefused,
                promoted && before.role == PairRole::kDemoted && before.term == next.term ? 1 : 0);
  if (next.role == PairRole::kDemoted && next.position.lsn.value() < side.promised.size()) {
    Fail("P4: the offered position lacks acknowledged commits");
  }
  if (promoted && before.role == PairRole::kStandby && !next.forced) {
    coverage_.Hit(Point::kSwitchedOver);
    side.promised =
        Other(side).state.pair().role == PairRole::kDemoted ? Other(side).promised : Wal();
  }
}

bool World::Commit(Side& side, const Command& command) {
  const PairState before = side.state.pair();
  if (!side.Apply(command).ok()) {
    return false;
  }
  if (trace_) {
    std::printf("%ld %s: %s\n", static_cast<long>(now_ / kMs), side.state.name().c_str(),
                ToString(command).c_str());
  }
  if (const auto* change = std::get_if<ChangePair>(&command)) {
    CheckRoleChange(side, before, *change);
  } else if (const auto* follow = std::get_if<FollowPartner>(&command)) {
    if (!Other(side).At(follow->node).Holds(std::exchange(side.promised, {}))) {
      Fail("P7: a cluster gives up acknowledged commits without being reinstated");
    }
  } else if ((std::holds_alternative<Appoint>(command) ||
              std::holds_alternative<Resume>(command)) &&
             !assigned_.insert(side.state.appointment().timeline).second) {
    Fail("P3: both clusters have assigned one timeline id");
  }
  return true;
}

void World::Tick() {
  now_ += kTick;
  for (Side& side : sides_) {
    side.Elect(now_, random_);
    for (Server& server : side.servers) {
      if (!server.agent && now_ >= server.down_until) {
        server.Boot(random_);
      }
      if (server.agent) {
        std::ranges::for_each(Other(side).servers,
                              [&](const Server& asked) { Poll(side, server, asked); });
        StepServer(side, server);
      }
    }
    side.ShareReports(now_);
    if (side.leader != nullptr && side.leader->agent) {
      for (const Command& command : std::exchange(side.proposed, {})) {
        Commit(side, command);
      }
      CoordinatorOutput out = side.coordinator->Step(side.Inputs(now_));
      coverage_.Hit(Point::kAwaitedPartner, out.waiting_for.ends_with("--confirm") ? 1 : 0);
      side.proposed = std::move(out.proposals);
    }
  }
  if (!unfenced_ && sides_[0].Writer() != nullptr && sides_[1].Writer() != nullptr) {
    Fail("P1, P5, P6, P8: both clusters take writes");
  }
}

void World::RunUntil(TimeNs end) {
  while (now_ < end && failure_.empty()) {
    Tick();
  }
}

bool World::Order(Side& side, Result<ChangePair> (*plan)(const CoordinatorInputs&)) {
  if (side.leader == nullptr || !side.leader->agent) {
    return false;
  }
  const Result<ChangePair> change = plan(side.Inputs(now_));
  const bool done = change.ok() && Commit(side, change.value());
  if (done && plan == PlanReinstatement) {
    side.promised.clear();
  }
  return done;
}

// The link fails first. The site may go on for a while, and gets power back before its network.
void World::LoseSite(Side& lost) {
  lost.deaf_until = Other(lost).deaf_until = kNever;
  if (Server* writer = lost.Writer(); writer != nullptr && random_.Chance(1, 2)) {
    Stop(*writer, Soon(2000));
  }
  RunUntil(Soon(6000));
  const bool fenced = random_.Chance(3, 4);
  for (Server& server : lost.servers) {
    server.stalled_until = random_.Chance(1, 4) ? Soon(90'000) : 0;
    if (fenced) {
      Stop(server, Soon(2000) + 7000 * kMs);
    }
  }
  RunUntil(now_ + 6000 * kMs);
  if (Order(Other(lost), PlanForcedPromotion)) {
    coverage_.Hit(Point::kForced);
    unfenced_ = unfenced_ || !fenced || lost.state.pair().confirmed;
  }
  lost.deaf_until = Soon(9000);
  Other(lost).deaf_until = Soon(9000);
}

void World::Disturb() {
  Side& side = sides_.at(random_.Below(2));
  Server& server = side.servers.at(random_.Below(kNodes));
  const uint64_t dice = random_.Below(30);
  if (dice < 12) {
    Order(side, PlanClusterSwitchover);
  } else if (dice < 20) {
    Order(side, PlanReinstatement);
  } else if (dice < 23) {
    Stop(server, Soon(4000));
  } else if (dice < 26) {
    server.stalled_until = std::max(server.stalled_until, Soon(12'000));
  } else if (dice < 28) {
    side.deaf_until = Soon(random_.Chance(1, 4) ? 30'000 : 6000);
  } else if (dice < 29) {
    side.leader = nullptr;
  } else {
    LoseSite(side);
  }
}

// One writer, whose WAL every node of both clusters receives.
bool World::Heal() {
  for (Side& side : sides_) {
    side.deaf_until = 0;
    std::ranges::for_each(side.servers, [](Server& server) { server.stalled_until = 0; });
  }
  for (int second = 0; second < 120 && failure_.empty(); ++second) {
    Side& home = sides_.at(sides_[0].state.IsPrimaryCluster() ? 0 : 1);
    const Wal written = home.Writer() != nullptr ? home.Writer()->wal : Wal();
    Order(Other(home), PlanReinstatement);
    RunUntil(now_ + 1000 * kMs);
    const auto follows = [&](const Side& side) {
      return !side.state.pair().switching &&
             std::ranges::all_of(side.servers, [&](const Server& s) { return s.Holds(written); });
    };
    if (!written.empty() && std::ranges::all_of(sides_, follows)) {
      return true;
    }
  }
  return false;
}

std::string World::Run() {
  sides_[0].Create("west", nullptr);
  sides_[1].Create("east", sides_.data());
  if (!Heal()) {
    Fail("the standby cluster does not follow");
  }
  // An administrator who has fenced nothing: the product must notice the writer.
  Order(sides_[1], PlanForcedPromotion);
  chaos_ = true;
  for (int fault = 0; fault < 50 && failure_.empty(); ++fault) {
    Disturb();
    RunUntil(Soon(2500));
  }
  chaos_ = false;
  if (!Heal()) {
    Fail("not healed:\n" + sides_[0].state.ToText() + sides_[1].state.ToText());
  }
  return failure_;
}

}  // namespace pgquorum::failover::pair_sim
