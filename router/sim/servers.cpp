#include "router/sim/servers.h"

#include <algorithm>
#include <utility>

#include "base/text_codes.h"

namespace pgquorum::router::sim {
namespace {

constexpr uint64_t kDrainTimeoutMs = 300;

template <typename T>
std::string Report(Topic topic, const T& value) {
  return Frame(kControlMessage, ControlBody(topic, value));
}

std::string StateReport(const std::string& tenant) {
  SessionState state;
  state.settings = tenant;
  return Report(Topic::kSessionState, state);
}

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

uint64_t Servers::PositionOf(uint64_t node) const {
  return node == primary_ ? rows_.size() : replayed_[node];
}

void Servers::CutOneBackend() {
  if (!connections_.empty()) {
    const auto chosen = static_cast<long>(random_.Below(connections_.size()));
    std::next(connections_.begin(), chosen)->pipe->peer_closed = true;
  }
}

void Servers::SayOnOneBackend(std::string_view bytes) {
  if (!connections_.empty()) {
    const auto chosen = static_cast<long>(random_.Below(connections_.size()));
    const Connection& connection = *std::next(connections_.begin(), chosen);
    connection.pipe->to_router += connection.purpose == Purpose::kControl ? "" : bytes;
  }
}

void Servers::FailPrimary(bool frozen) {
  if (primary_ == 0) {
    return;
  }
  for (Connection& connection : connections_) {
    if (connection.node == primary_) {
      (frozen ? connection.frozen : connection.pipe->peer_closed) = true;
    }
  }
  ++restarts_[primary_];
  primary_ = 0;
  paused_ = false;
  paused_ms_ = 0;
  ++epoch_;
  promotion_ms_ = now_ms_ + random_.Between(5, 100);
}

void Servers::LogIn(Connection& connection) {
  FieldReader fields(connection.pipe->arrived.unread());
  const std::size_t length = fields.Int32();
  FieldReader packet(fields.Bytes(length - 4));
  if (!fields.ok()) {
    return;
  }
  for (packet.Int32(); packet.ok() && packet.String() != kLoginOption;) {
  }
  const auto login = Decode<ProxyLogin>(FromHex(packet.String()).value_or(""));
  const Purpose purpose = login.value_or(ProxyLogin()).purpose;
  connection.pipe->arrived.Skip(length);
  connection.purpose = purpose;
  if (purpose == Purpose::kReadWrite && (connection.node != primary_ || paused_)) {
    connection.pipe->to_router += ErrorMessage("FATAL", Status::Error("57P03", "not now"));
    connection.pipe->peer_closed = true;
  } else if (purpose != Purpose::kControl) {
    connection.pipe->to_router += Frame('S', Terminated("server_version") + Terminated("15")) +
                                  StateReport("") + Frame('Z', "I");
  }
}

void Servers::Control(Connection& connection) {
  Topology topology{{0, epoch_}, epoch_, {},  BalanceMode::kRoundRobin, 0, Routing::kSplit,
                    2,           100,    5000};
  for (uint64_t id = 1; id <= kNodes; ++id) {
    topology.nodes.push_back(NodeOf(id));
  }
  const bool primary = connection.node == primary_;
  const WalPosition position{1, PositionOf(connection.node)};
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

std::string Servers::Commit(Connection& connection) {
  const std::vector<StoredRow> rows = std::exchange(connection.uncommitted, {});
  connection.status = 'I';
  if (std::exchange(connection.doomed, false)) {
    return "40001";
  }
  rows_.insert(rows_.end(), rows.begin(), rows.end());
  connection.pipe->to_router += Report(Topic::kCommit, WalPosition{1, rows_.size()});
  return "";
}

std::string Servers::Run(Connection& connection, const std::string& sql) {
  const std::string argument = sql.substr(std::min(sql.find(' '), sql.size() - 1) + 1);
  if (sql.ends_with("'lost'")) {
    connection.status = 'T';
    connection.doomed = true;
  } else if (sql.starts_with(std::string("SET ") + kStateSetting)) {
    const std::size_t from = sql.find('\'') + 1;
    const std::string bytes = FromHex(sql.substr(from, sql.size() - from - 1)).value_or("");
    connection.tenant = Decode<SessionRestore>(bytes).value_or(SessionRestore()).settings;
  } else if (sql == "ROLLBACK" || (sql == "COMMIT" && connection.status == 'E')) {
    connection.uncommitted.clear();
    connection.status = 'I';
    connection.doomed = false;
  } else if (sql == "COMMIT") {
    return Commit(connection);
  } else if (connection.doomed || connection.status == 'E') {
    return connection.status == 'E' ? "25P02" : "40001";
  } else if (sql == "BEGIN") {
    connection.status = 'T';
  } else if (sql.starts_with("SET ")) {
    connection.tenant = argument;
  } else if (sql == "SELECT") {
    connection.pipe->to_router += Frame('D', std::to_string(PositionOf(connection.node)));
  } else if (connection.purpose != Purpose::kReadWrite) {
    connection.pipe->to_router += Report(Topic::kRedirect, Workload::kAuto);
    return "57014";
  } else {
    connection.uncommitted.push_back({argument, connection.tenant});
    return connection.status == 'I' ? Commit(connection) : "";
  }
  return "";
}

void Servers::Query(Connection& connection, const std::string& sql) {
  std::string& output = connection.pipe->to_router;
  const std::size_t before = output.size();
  const std::string sqlstate = Run(connection, sql.empty() ? "?" : sql);
  if (!sqlstate.empty() && connection.status == 'T') {
    connection.status = 'E';
  }
  output += sqlstate.empty() ? Frame('C', Terminated("OK"))
                             : ErrorMessage("ERROR", Status::Error(sqlstate, "failed"));
  if (connection.status == 'I' &&
      std::exchange(connection.reported_tenant, connection.tenant) != connection.tenant) {
    output += StateReport(connection.tenant);
  }
  output += Frame('Z', {&connection.status, 1});
  if (lossy_ && random_.Chance(1, 100)) {
    output.resize(random_.Between(before, output.size()));
    connection.pipe->peer_closed = true;
  }
}

void Servers::Step() {
  ++now_ms_;
  if (primary_ == 0 && now_ms_ >= promotion_ms_) {
    primary_ = (epoch_ - 1) % kNodes + 1;
  }
  if (random_.Chance(1, 10)) {
    replayed_[random_.Between(1, kNodes)] = rows_.size();
  }
  if (primary_ != 0) {
    replayed_[primary_] = rows_.size();
  }
  bool drained = true;
  for (Connection& connection : connections_) {
    MessageBuffer& input = connection.pipe->arrived;
    if (connection.frozen || connection.pipe->peer_closed) {
      continue;
    }
    if (!connection.purpose) {
      LogIn(connection);
    } else if (connection.purpose == Purpose::kControl) {
      Control(connection);
    } else if (const std::optional<Message> request = input.Peek()) {
      input.Consume(*request);
      request->type == 'Q' ? Query(connection, std::string(FieldReader(request->body()).String()))
                           : void(connection.pipe->peer_closed = true);
    }
    drained = drained && (connection.node != primary_ || connection.purpose == Purpose::kControl);
  }
  connections_.remove_if([](const Connection& connection) {
    return connection.pipe->peer_closed ||
           (connection.pipe->ended() && (connection.frozen || !connection.pipe->arrived.Peek()));
  });
  if (paused_ && (drained || ++paused_ms_ > kDrainTimeoutMs)) {
    FailPrimary(false);
  }
}

}  // namespace pgquorum::router::sim
