#include "cluster/failover/pair_sim/site.h"

#include <algorithm>

namespace pgquorum::failover::pair_sim {
namespace {

void NoteRecord(History& history, const WalRecord& record) {
  if (history.timeline && history.timeline != record.timeline) {
    history.ancestors.push_back({history.timeline, history.end});
  }
  history.timeline = record.timeline;
  history.end = history.end + 1;
}

MemberInfo InfoOf(const std::string& site, std::size_t number) {
  const std::string name = "node" + std::to_string(number);
  return {name, site + name, 5432, site + name, 7432};
}

struct Executor {
  Server& server;
  LocalFacts& facts;
  Random& random;

  void operator()(const CloseGate& /*a*/) const { facts.gate_open = false; }
  void operator()(const OpenGate& /*a*/) const { facts.gate_open = server.served = true; }
  void operator()(const Admit& a) const { facts.admission = a.who; }
  void operator()(const WritePledge& a) const { facts.pledge_epoch = a.epoch; }
  void operator()(const DemoteRestart& /*a*/) const { server.agent.reset(); }
  void operator()(const ClearUpstream& /*a*/) const { (*this)(SetUpstream()); }
  void operator()(const SetUpstream& a) const {
    facts.upstream = a.node;
    facts.upstream_timeline = a.timeline;
    facts.replay_settled = !a.node;
    facts.receiver_running = false;
  }
  void operator()(const SetSyncList& a) const {
    facts.list_epoch = a.epoch;
    facts.list_version = a.version;
    facts.list_confirmed = false;
  }
  void operator()(const Promote& a) const {
    facts.pg = PgState::kPrimary;
    facts.ordered_timeline = a.timeline;
    server.Append(a.timeline, random);
  }
  void operator()(const WriteMarker& /*a*/) const { facts.marker = facts.position(); }
  void operator()(const Checkpoint& a) const {
    facts.checkpointed = facts.history.timeline;
    facts.checkpoint_tag = a.tag;
    facts.routers_tag = a.tag;
  }
  void operator()(const auto& /*no_effect_here*/) const {}
};

}  // namespace

void Server::Boot(Random& random) {
  const Epoch pledge = std::exchange(facts, {}).pledge_epoch;
  facts.pledge_epoch = pledge;
  facts.boot = BootId(random.Next());
  facts.pg = PgState::kStandby;
  facts.replay_settled = true;
  for (const WalRecord& record : wal) {
    NoteRecord(facts.history, record);
  }
  facts.boot_end = facts.history.end;
  served = false;
  peers.clear();
  agent.emplace(id);
}

void Server::Append(Timeline timeline, Random& random) {
  wal.push_back({timeline, random.Next()});
  NoteRecord(facts.history, wal.back());
}

void Server::Extend(const Wal& source, std::size_t end) {
  while (wal.size() < end) {
    wal.push_back(source[wal.size()]);
    NoteRecord(facts.history, wal.back());
  }
  facts.receive_timeline = facts.history.timeline;
  facts.receive_lsn = facts.history.end;
}

bool Server::Holds(const Wal& prefix) const {
  return prefix.empty() || (prefix.size() <= wal.size() && wal[prefix.size() - 1] == prefix.back());
}

void Server::Execute(const Action& action, Random& random) {
  std::visit(Executor{*this, facts, random}, action);
}

void Site::Create(const std::string& name, Site* primary) {
  const std::string token(32, 't');
  const uint64_t id = primary == nullptr ? 1 : 2;
  const CreateCluster create{name, id, 1, id, InfoOf(name, 1), Timeline(1)};
  if (primary == nullptr) {
    PGQUORUM_CHECK(Apply(create).ok());
  } else {
    PGQUORUM_CHECK(Apply(CreateStandbyCluster{create, DescribeCluster(primary->state, "")}).ok());
    PGQUORUM_CHECK(primary->Apply(IssueToken{token, 1}).ok());
    PGQUORUM_CHECK(primary->Apply(SetPartner{DescribeCluster(state, ""), token, 0}).ok());
  }
  for (std::size_t number = 1; number <= kNodes; ++number) {
    raft.voters.current.push_back(servers.at(number - 1).id = NodeId(number));
    PGQUORUM_CHECK(number == 1 || (Apply(IssueToken{token, 1}).ok() &&
                                   Apply(AddMember{token, 0, InfoOf(name, number), 0}).ok()));
  }
  PGQUORUM_CHECK(Apply(SetSetting{"pgquorum.max_failover_attempts", "0"}).ok());
}

void Site::Elect(TimeNs now, Random& random) {
  const auto up =
      std::ranges::count_if(servers, [](const Server& s) { return s.agent.has_value(); });
  const bool majority = 2 * static_cast<std::size_t>(up) > kNodes;
  if (!majority || (leader != nullptr && !leader->agent)) {
    leader = nullptr;
  }
  if (Server& candidate = servers.at(random.Below(kNodes));
      majority && leader == nullptr && candidate.agent) {
    leader = &candidate;
    coordinator.emplace(candidate.id);
    ++raft.term;
    raft.caught_up = true;
    raft.leader_since = now;
    proposed.resize(random.Below(proposed.size() + 1));
  }
}

void Site::ShareReports(TimeNs now) {
  for (const Server& from : servers) {
    for (Server& to : servers) {
      if (from.agent && to.agent) {
        to.peers[from.id] = {from.report, now, true};
      }
    }
  }
}

Server* Site::Writer() {
  auto* found =
      std::ranges::find_if(servers, [](const Server& s) { return s.agent && s.facts.gate_open; });
  return found != servers.end() ? found : nullptr;
}

std::size_t Site::Confirmed(const Server& primary) const {
  std::vector<std::size_t> ends = {primary.wal.size()};
  for (const Server& server : servers) {
    if (state.rule().IsSync(server.id) && server.agent && server.facts.receiver_running &&
        server.facts.upstream == primary.id) {
      ends.push_back(server.wal.size());
    }
  }
  std::ranges::sort(ends, std::greater());
  return state.rule().primary == primary.id && state.rule().g < ends.size() ? ends[state.rule().g]
                                                                            : 0;
}

}  // namespace pgquorum::failover::pair_sim
