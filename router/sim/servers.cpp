#include "router/sim/servers.h"

#include <algorithm>
#include <utility>

namespace pgquorum::router::sim {
namespace {

constexpr uint64_t kDrainTimeoutMs = 300;
constexpr int64_t kQueueTimeoutMs = 11'000;  // a frozen control connection is given up before

}  // namespace

DataNode Servers::NodeOf(uint64_t id) {
  DataNode node;
  node.id = id;
  node.name = "node" + std::to_string(id);
  node.takes_reads = true;
  return node;
}

void Servers::Accept(const DataNode& node, Service service, std::shared_ptr<Pipe> pipe) {
  pipe->peer_closed = service != Service::kServer;
  connections_.push_back({std::move(pipe), node.id});
}

Servers::Replayed Servers::ReplayedBy(uint64_t node) const {
  return node == primary_ ? Replayed{{wal_.end().timeline, wal_.confirmed()}, rows().size()}
                          : replayed_[node];
}

void Servers::CutOneBackend() {
  if (!connections_.empty()) {
    const auto chosen = static_cast<long>(random_.Below(connections_.size()));
    Connection& connection = *std::next(connections_.begin(), chosen);
    connection.pipe->peer_closed = true;
    connection.stalled_until_ms = now_ms_ + random_.Below(40);
  }
}

void Servers::SayOnOneBackend(std::string_view bytes) {
  if (!connections_.empty()) {
    const auto chosen = static_cast<long>(random_.Below(connections_.size()));
    const Connection& connection = *std::next(connections_.begin(), chosen);
    connection.pipe->to_router += connection.purpose == Purpose::kControl ? "" : bytes;
  }
}

void Servers::FailPrimary(Failure failure) {
  if (primary_ == 0) {
    return;
  }
  for (Connection& connection : connections_) {
    if (connection.node == primary_) {
      (failure == Failure::kFrozen ? connection.frozen : connection.pipe->peer_closed) = true;
      connection.backend.reset();
      if (std::string& unsent = connection.pipe->to_router; database_.lossy) {
        unsent.resize(random_.Between(0, unsent.size()));
      }
    }
  }
  const uint64_t lost = failure == Failure::kLossy ? std::min<uint64_t>(wal_.confirmed(), 10) : 0;
  wal_.Fork(random_.Between(wal_.confirmed() - lost, wal_.end().lsn));
  ++restarts_[primary_];
  primary_ = 0;
  paused_ = false;
  paused_ms_ = 0;
  epoch_ += failure == Failure::kResumed ? 0 : 1;
  promotion_ms_ = now_ms_ + random_.Between(5, 100);
}

void Servers::LogIn(Connection& connection) {
  const std::optional<ProxyLogin> login = TakeLogin(*connection.pipe);
  if (!login) {
    return;
  }
  const Purpose purpose = login->purpose;
  connection.purpose = purpose;
  if (purpose == Purpose::kReadWrite && (connection.node != primary_ || paused_)) {
    connection.pipe->to_router += ErrorMessage("FATAL", Status::Error("57P03", "not now"));
    connection.pipe->peer_closed = true;
  } else if (purpose == Purpose::kOutcome) {
    connection.pipe->peer_closed = connection.node == old_node_;
    connection.pipe->to_router +=
        connection.node == old_node_
            ? ErrorMessage("FATAL", Status::Error("08P01", "not understood"))
            : AuthenticationMessage(0);
  } else if (purpose != Purpose::kControl) {
    std::optional<Marking> marking;
    if (purpose == Purpose::kReadWrite && connection.node != old_node_) {
      marking = {++last_backend_, restarts_[connection.node] + 1, 0, wal_.end()};
    }
    connection.backend = std::make_unique<PooledBackend>(database_, *connection.pipe, purpose,
                                                         connection.node != old_node_, marking);
  }
}

void Servers::Control(Connection& connection) {
  Topology topology{{0, epoch_},     epoch_, {},  BalanceMode::kRoundRobin, 0,
                    Routing::kSplit, 2,      100, kQueueTimeoutMs};
  for (uint64_t id = 1; id <= kNodes; ++id) {
    topology.nodes.push_back(NodeOf(id));
  }
  const bool primary = connection.node == primary_;
  const WalPosition position = ReplayedBy(connection.node).position;
  const uint64_t boot = restarts_[connection.node] + 1;
  NodeStatus status{boot, !primary, true, primary, {0, epoch_}, primary && paused_,
                    {},   100,      0,    false};
  const std::string news = Encode(status);
  status.position = position;
  if (std::exchange(connection.told, news) != news || now_ms_ % 20 == 0) {
    connection.pipe->to_router +=
        Report(Topic::kTopology, topology) + Report(Topic::kNodeStatus, status);
  }
  while (const std::optional<Message> request = connection.pipe->arrived.Peek()) {
    connection.pipe->arrived.Consume(*request);
    if (request->body().starts_with(static_cast<char>(Topic::kRole))) {
      RoleAnswer role;
      role.position = position;
      connection.pipe->to_router += Report(Topic::kRole, role);
    } else if (request->body().starts_with(static_cast<char>(Topic::kRule))) {
      const auto asked = Decode<RuleRequest>(request->body().substr(1)).value_or(RuleRequest());
      const AuthMethod method =
          asked.client.user == "scram" ? AuthMethod::kScram : AuthMethod::kTrust;
      connection.pipe->to_router += Report(Topic::kRule, RuleAnswer{false, method, {}, true});
    }
  }
}

bool Servers::EndBackend(uint64_t backend) {
  for (Connection& connection : connections_) {
    if (connection.backend != nullptr && connection.backend->identity() == backend) {
      connection.terminated = true;
      return false;
    }
  }
  return true;
}

std::optional<uint64_t> Servers::FlushToQuorum() {
  if (random_.Chance(1, 10)) {
    return std::nullopt;  // the lease has lapsed
  }
  wal_.Confirm(wal_.AppendNoop(0, "fence"));
  return wal_.confirmed();
}

bool Servers::Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) {
  searched_ = true;
  return wal_.Scan(start_lsn, end_lsn, scan);
}

void Servers::AnswerQuestions(Connection& connection) {
  if (const std::optional<Message> request = connection.pipe->arrived.Peek()) {
    connection.pipe->arrived.Consume(*request);
    const auto questions =
        DecodeOutcomeBody<std::vector<OutcomeQuestion>>(OutcomeKind::kQuestions, request->body())
            .value();
    const std::vector<Finding> findings = connection.node == primary_
                                              ? Search(*this, wal_.history(), questions)
                                              : std::vector<Finding>(questions.size());
    connection.pipe->to_router +=
        Frame(kControlMessage, OutcomeBody(OutcomeKind::kFindings, Encode(findings)));
  }
}

void Servers::Serve(Connection& connection) {
  Pipe& pipe = *connection.pipe;
  if (PooledBackend* backend = connection.backend.get()) {
    if (now_ms_ >= connection.stalled_until_ms) {
      backend->Step(ReplayedBy(connection.node).rows);
    }
    if ((connection.terminated && !backend->awaits_quorum()) || (pipe.ended() && backend->idle())) {
      connection.backend.reset();
      pipe.peer_closed = true;
    }
  } else if (connection.frozen || pipe.peer_closed) {
    return;
  } else if (!connection.purpose) {
    LogIn(connection);
  } else {
    if (connection.purpose == Purpose::kOutcome) {
      AnswerQuestions(connection);
    } else {
      Control(connection);
    }
  }
}

void Servers::Step() {
  ++now_ms_;
  if (primary_ == 0 && now_ms_ >= promotion_ms_) {
    primary_ = (epoch_ - 1) % kNodes + 1;
  }
  if (primary_ != 0) {
    wal_.Confirm(random_.Between(wal_.confirmed(), wal_.end().lsn));
    replayed_[primary_] = ReplayedBy(primary_);
    if (random_.Chance(1, 10)) {
      replayed_[random_.Between(1, kNodes)] = replayed_[primary_];
    }
  }
  bool drained = true;
  for (Connection& connection : connections_) {
    Serve(connection);
    drained = drained && (connection.node != primary_ || connection.backend == nullptr);
  }
  connections_.remove_if([](const Connection& connection) {
    return connection.backend == nullptr &&
           (connection.pipe->peer_closed || connection.pipe->ended());
  });
  if (paused_ && (drained || ++paused_ms_ > kDrainTimeoutMs)) {
    FailPrimary(Failure::kKilled);
  }
}

}  // namespace pgquorum::router::sim
