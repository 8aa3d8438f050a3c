#include "router/router.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr std::size_t kMaxPassedCancels = 256;
constexpr int64_t kCancelTimeoutMs = 10'000;
constexpr uint64_t kTicksPerSessionCheck = 1000 / kTickMs;
// Functions and plans change, and with them where a statement can run.
constexpr uint64_t kTicksPerRedirectReset = 60'000 / kTickMs;

// The high bits of a client's id name its router's node.
uint32_t NodeTag(uint64_t node) {
  return static_cast<uint32_t>(node % 127 + 1);
}

// A server closes the connection of a cancel request only when it has acted, and clients rely on
// it.
class CancelConnection final : public Receiver {
 public:
  explicit CancelConnection(std::unique_ptr<Socket> socket) : socket_(std::move(socket)) {
    socket_->SetReceiver(*this);
  }

 private:
  void OnReceived(std::string_view /*bytes*/) override {}
  void OnClosed(const std::string& /*reason*/) override { socket_.reset(); }

  std::unique_ptr<Socket> socket_;
};

}  // namespace

void Router::Accept(std::unique_ptr<Socket> socket, bool read_port) {
  if (logins_.size() >= kMaxPendingLogins) {
    logins_.front()->Fail(Status::Error("53300", "too many clients are logging in"));
    logins_.pop_front();
  }
  logins_.push_back(std::make_shared<Login>(context_, *this, std::move(socket), read_port));
}

void Router::DropLogins() {
  for (const std::shared_ptr<Login>& login : logins_) {
    login->Fail(Status::Error("57P03", "the server of this router is down"));
  }
}

std::optional<LocalConfig> Router::TakeConfig() {
  std::optional<LocalConfig> config = context_.view.own().TakeConfig();
  if (config) {
    authentication_timeout_ms_ = config->authentication_timeout_ms;
  }
  return config;
}

void Router::Log(std::string line) {
  if (log_.size() < kMaxLogLines) {
    log_.push_back(std::move(line));
  }
}

std::shared_ptr<Identity> Router::IdentityOf(const Login& login) {
  const RoleAnswer& role = login.role();
  const StartupPacket& startup = login.startup();
  const std::string key = Encode(std::vector<uint64_t>{role.role_oid, role.database_oid,
                                                       role.defaults, login.read_port()}) +
                          Terminated(startup.user) + Terminated(startup.database) +
                          StartupMessage(startup.options);
  std::shared_ptr<Identity> identity = identities_[key].lock();
  if (identity == nullptr) {
    identity = std::make_shared<Identity>(Identity{role.role_oid, role.database_oid, startup.user,
                                                   startup.database, startup.options,
                                                   role.default_values});
    identities_[key] = identity;
  }
  return identity;
}

Session* Router::FindSession(uint32_t pid) const {
  const auto found = sessions_.find(pid);
  return found != sessions_.end() && found->second->open() ? found->second.get() : nullptr;
}

uint32_t Router::NewPid() {
  // The node's previous router may still have clients.
  if (last_serial_ == 0) {
    last_serial_ = FieldReader(context_.platform.crypto().RandomBytes(4)).Int32();
  }
  for (;;) {
    last_serial_ = (last_serial_ + 1) % (1U << kClientSerialBits);
    const uint32_t pid = NodeTag(context_.view.own().node().id) << kClientSerialBits | last_serial_;
    if (!sessions_.contains(pid)) {
      return pid;
    }
  }
}

void Router::OnAuthenticated(Login& login) {
  login_ended_ = true;
  ++context_.counters.logins;
  ++context_.counters.clients;
  const uint32_t pid = NewPid();
  SessionStart start{login.TakeSocket(),
                     IdentityOf(login),
                     login.startup().application_name,
                     login.read_port(),
                     login.role().position,
                     pid,
                     FieldReader(context_.platform.crypto().RandomBytes(4)).Int32()};
  sessions_[pid] =
      std::make_unique<Session>(context_, std::move(start), login.unread(), [this, pid] {
        --context_.counters.clients;
        closed_sessions_.push_back(pid);
      });
  const auto begin = [this, pid](std::optional<std::string_view> /*answer*/) {
    if (Session* session = FindSession(pid)) {
      session->Begin();
    }
  };
  // The primary knows the id before the client does.
  ControlLink* primary = context_.view.primary();
  if (primary != nullptr && primary->serves_sessions()) {
    primary->Ask(ControlBody(Topic::kSync, pid), begin);
  } else {
    begin(std::nullopt);
  }
}

void Router::Signal(uint64_t node, const Question<ClientSignal>& question) {
  const CancelReceipt receipt(nullptr, [&view = context_.view, node, ticket = question.ticket](
                                           void*) { view.SendAnswer(node, {ticket}); });
  if (Session* session = FindSession(question.subject.id)) {
    if (question.subject.terminate) {
      session->Kill();
    } else {
      session->Cancel(receipt);
    }
  }
}

// Behind a load balancer, the request may reach another router than the session has.
void Router::OnCancelRequest(Login& login) {
  login_ended_ = true;
  const uint32_t pid = login.startup().cancel_pid;
  const uint32_t secret = login.startup().cancel_secret;
  const CancelReceipt receipt = std::make_shared<CancelConnection>(login.TakeSocket());
  if (Session* session = FindSession(pid); session != nullptr && session->secret() == secret) {
    session->Cancel(receipt);
  }
  if (NodeTag(context_.view.own().node().id) == pid >> kClientSerialBits) {
    return;
  }
  for (const DataNode& node : context_.view.topology().nodes) {
    if (NodeTag(node.id) == pid >> kClientSerialBits && node.router_port != 0 &&
        passed_cancels_.size() < kMaxPassedCancels) {
      passed_cancels_
          .emplace_back(context_.platform, node, Service::kRouterCancel, CancelRequest(pid, secret),
                        [] {})
          .Keep(receipt);
    }
  }
}

void Router::OnFailed(Login& login, const Status& why) {
  login_ended_ = true;
  if (!why.ok()) {
    ++context_.counters.failed_logins;
    const std::string& address = login.client().address;
    Log("refused a login" + (address.empty() ? "" : " from " + address) + ": " + why.message());
  }
}

void Router::FollowView() {
  std::vector<uint64_t> paused;
  for (const auto& [id, link] : context_.view.links()) {
    if (context_.pools.IsPaused(id)) {
      paused.push_back(id);
    }
    if (link->TakeNewConnection()) {
      for (const auto& [pid, session] : sessions_) {
        if (session->open()) {
          link->Tell(Topic::kClient, session->Entry());
        }
      }
    }
    for (const Question<ClientSignal>& question : link->TakeSignals()) {
      Signal(id, question);
    }
  }
  const DataNode& self = context_.view.own().node();
  const bool draining = retired_ || self.out_of_service || !self.routes;
  const bool drain_begins = !std::exchange(context_.draining, draining) && draining;
  if (std::exchange(paused_nodes_, paused) != paused || drain_begins) {
    for (const auto& [pid, session] : sessions_) {
      session->Check();
    }
  }
  context_.pools.FollowView();
  context_.subscriptions.FollowView();
  for (const std::shared_ptr<Login>& login : logins_) {
    login->Resume();
  }
}

void Router::TickLogins() {
  const int64_t now = context_.platform.NowMs();
  for (const std::shared_ptr<Login>& login : logins_) {
    if (now - login->started_ms() < authentication_timeout_ms_) {
      break;
    }
    login->Fail(login->TimeoutError());
  }
  passed_cancels_.remove_if([now](const Cancellation& cancel) {
    return !cancel.pending() || now - cancel.started_ms() > kCancelTimeoutMs;
  });
}

void Router::Tick() {
  context_.view.Tick();
  context_.pools.Tick();
  TickLogins();
  for (const auto& [id, link] : context_.view.links()) {
    Demand demand = context_.pools.DemandOn(id);
    demand.listens_elsewhere = context_.subscriptions.ListensElsewhere(id);
    link->TellDemand(demand);
  }
  if (++ticks_ % kTicksPerSessionCheck == 0) {
    for (const auto& [pid, session] : sessions_) {
      session->Check();
    }
    context_.pools.ShareFollowedTables(context_.heat.FollowedTables(context_.platform.NowMs()));
    std::erase_if(identities_, [](const auto& entry) { return entry.second.expired(); });
  }
  if (ticks_ % kTicksPerRedirectReset == 0) {
    context_.redirects.Clear();
  }
  ControlLink& own = context_.view.own();
  if (!own.responsive() || own.congested()) {
    reported_counters_.clear();
    return;
  }
  for (const std::string& line : std::exchange(log_, {})) {
    own.Send(Frame(kControlMessage, ControlBody(Topic::kLog, line)));
  }
  const std::string counters =
      ControlBody(Topic::kCounters, CounterReport{Count(), taken_, context_.session_counters});
  if (!retired_ && std::exchange(reported_counters_, counters) != counters) {
    own.Send(Frame(kControlMessage, counters));
  }
}

void Router::EndTurn() {
  if (context_.platform.NowMs() >= tick_ms_) {
    tick_ms_ = context_.platform.NowMs() + kTickMs;
    Tick();
  }
  if (context_.view.Refresh()) {
    FollowView();
  }
  context_.subscriptions.EndTurn();
  context_.outcomes.EndTurn();
  context_.pools.Dispatch();
  context_.ended_leases.clear();
  for (; !closed_sessions_.empty(); closed_sessions_.pop_back()) {
    sessions_.erase(closed_sessions_.back());
  }
  if (std::exchange(login_ended_, false)) {
    logins_.remove_if([](const std::shared_ptr<Login>& login) { return login->finished(); });
  }
}

Counters Router::Count() const {
  Counters counters = context_.counters;
  counters.max_clients = context_.view.topology().max_clients;
  counters.pending_logins = logins_.size();
  context_.pools.Count(counters);
  return counters;
}

Rows Router::RowsOf(std::string_view view) const {
  Rows rows;
  if (view == "pools") {
    return context_.pools.PoolRows();
  }
  if (view == "clients") {
    for (const auto& [pid, session] : sessions_) {
      if (session->open()) {
        rows.push_back(session->Row());
      }
    }
    return rows;
  }
  const std::vector<DataNode>& nodes = context_.view.topology().nodes;
  const Counters counters = Count();
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const ControlLink& link = *context_.view.Find(nodes[i].id);
    rows.push_back({nodes[i].name,
                    &link == context_.view.primary() ? "primary"
                    : link.responsive()              ? "standby"
                                                     : "unreachable",
                    std::to_string(nodes[i].weight), std::to_string(counters.nodes[i].backends),
                    std::to_string(counters.nodes[i].write_transactions),
                    std::to_string(counters.nodes[i].read_transactions),
                    link.last_error().message()});
  }
  return rows;
}

}  // namespace pgquorum::router
