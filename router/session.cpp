#include "router/session.h"

#include <utility>

#include "router/client_errors.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr std::string_view kRequestTypes = "QPBDECSHFXdcf";
// Other nodes learn only of transactions that take this long.
constexpr int64_t kAnnouncedAfterMs = 500;

bool IsOneOf(char type, std::string_view types) {
  return types.find(type) != std::string_view::npos;
}

}  // namespace

Session::Session(Context& context, SessionStart start, std::string_view input,
                 std::function<void()> closed)
    : context_(context), client_(context, std::move(start)), closed_(std::move(closed)) {
  client_.socket->SetReceiver(*this);
  client_.input.Append(input);
  Announce();
}

void Session::Announce() const {
  ClientEntry entry = Entry();
  for (const auto& [id, link] : context_.view.links()) {
    const bool serves = lease_ != nullptr && lease_->backend().node().id == id;
    entry.activity = serves ? ClientActivity::kIdle : announced_;
    link->Tell(Topic::kClient, entry);
  }
}

void Session::Begin() {
  if (client_.identity->initial_state != nullptr) {
    Greet();
  } else {
    // Only a server knows the parameters, and whether the options are valid.
    Borrow(client_.placement.ForLogin());
  }
  Advance();
}

void Session::Greet() {
  client_.state.Greet();
  client_.reported = client_.identity->initial_state;
  client_.parameters = client_.identity->initial_parameters;
  if (client_.application_name) {
    client_.parameters =
        WithParameter(client_.parameters, "application_name", *client_.application_name);
  }
  client_.socket->Send(
      *WithParameter(client_.parameters, "in_hot_standby", client_.read_port ? "on" : "off") +
      Frame('K', Int32(client_.pid) + Int32(client_.secret)) + Frame('Z', "I"));
}

// ---- from the client ---------------------------------------------------------------------------

void Session::OnReceived(std::string_view bytes) {
  client_.input.Append(bytes);
  Advance();
}

void Session::OnDrained() {
  if (lease_ != nullptr) {
    lease_->backend().SetReading(true);
  }
  OnNotified();
  Advance();
}

void Session::Advance() {
  EndIfInTheWay();
  while (open() && !client_.input.unread().empty() && Step()) {
  }
  if (!open()) {
    return;
  }
  const std::optional<Message> next =
      client_.input.inside_message() ? std::nullopt : client_.input.Peek();
  const bool incomplete_parse = next && next->type == 'P' && next->missing != 0;
  client_.socket->SetReading(client_.input.unread().size() < kWindowBytes || incomplete_parse);
  client_.input.Shrink();
}

bool Session::Step() {
  if (lease_ == nullptr ? client_.state.phase() == Phase::kStarting || client_.state.queued() ||
                              client_.socket->congested()
                        : lease_->HoldsInput()) {
    return false;
  }
  if (client_.input.inside_message()) {
    const std::string_view rest = client_.input.TakeRest();
    if (client_.state.forwards_message()) {
      lease_->backend().Send(rest);
    }
    return true;
  }
  if (client_.input.malformed() || !IsOneOf(client_.input.unread()[0], kRequestTypes)) {
    Terminate(Status::Error("08P01", "invalid frontend message"));
    return false;
  }
  const std::optional<Message> request = client_.input.Peek();
  if (!request) {
    return false;
  }
  const std::size_t limit = request->type == 'P' ? kMaxParseBytes : kWindowBytes;
  if ((IsOneOf(request->type, "PDCES") && request->size() > limit) ||
      client_.statements.bytes() > kMaxPreparedBytes) {
    Terminate(StatementsTooLarge());
    return false;
  }
  return (request->type != 'P' || request->missing == 0) && Handle(*request);
}

// False: not now.
bool Session::Handle(const Message& request) {
  const char type = request.type;
  if (type == 'X') {
    Close();
    return false;
  }
  if (client_.state.phase() == Phase::kRejecting || (lease_ == nullptr && IsOneOf(type, "SHdcf"))) {
    if (type == 'S') {
      SendReady(client_.parameters);
    }
    client_.input.Consume(request);
    return true;
  }
  if (lease_ == nullptr) {
    client_.active_ms = context_.platform.NowMs();
    Borrow(NextWish());
    return lease_ != nullptr;
  }
  if (!lease_->Forward(request)) {
    return false;
  }
  client_.input.Consume(request);
  return true;
}

// ---- borrowing ---------------------------------------------------------------------------------

Wish Session::NextWish() {
  // Only the primary can tell a listener what was notified before its request ended.
  const bool chooses =
      !client_.state.transaction_lost() && client_.state.status() != 'E' &&
      client_.channels.empty() &&
      (client_.read_port || client_.placement.RoutingOf(*client_.reported) != Routing::kPrimary);
  const auto request =
      chooses ? OutlineRequest(client_.input.unread(), client_.statements) : RequestOutline();
  const bool resumes = client_.state.in_transaction();
  Wish wish = client_.placement.ForRequest(*client_.reported, request,
                                           resumes ? client_.resumption.sql : request.sql);
  wish.read.may_wait = wish.read.may_wait && !resumes;
  return wish;
}

bool Session::OnlyPrepares() const {
  return client_.state.phase() == Phase::kWaiting && !client_.state.in_transaction() &&
         OutlineRequest(client_.input.unread(), client_.statements).only_prepares;
}

void Session::Borrow(Wish wish) {
  client_.state.Wait();
  wish.client = client_.pid;
  wish.since_ms = client_.active_ms;
  if (Backend* backend = context_.pools.Request(*this, std::move(wish))) {
    Take(*backend);
  }
}

void Session::OnGranted(Backend& backend) {
  Take(backend);
  Advance();
}

void Session::Take(Backend& backend) {
  if (client_.state.phase() == Phase::kAwaitingLogin) {
    client_.state.StopWaiting();
    Greet();
    // The server then shows the backend that this login has started as the client's.
    if (backend.serves_sessions() && backend.contents().last_lease == 0 && !client_.read_port) {
      Exchange exchange(backend, client_.statements, context_.statements);
      client_.reported = backend.state();
      client_.MoveTo(backend, exchange, ++context_.leases);
    }
    return context_.pools.Release(backend);
  }
  client_.state.Lease();
  lease_ = std::make_unique<Lease>(context_, client_, *this, backend);
  if (announced_ != ClientActivity::kIdle) {
    Announce();
  }
}

void Session::EndLease() {
  lease_->End();
  context_.ended_leases.push_back(std::move(lease_));
  client_.state.EndLease();
}

void Session::OnRefused(const Status& why) {
  client_.state.StopWaiting();
  if (client_.state.phase() == Phase::kStarting || client_.state.in_transaction() ||
      why.sqlstate() != "53300") {
    return Terminate(why);
  }
  Reject(why);
}

// Answers the request that waits with an error.
void Session::Reject(const Status& error) {
  client_.socket->Send(ErrorMessage("ERROR", error));
  client_.placement.NoteAnswer(true);
  const std::optional<Message> request = client_.input.Peek();
  client_.cancelled = false;
  client_.state.Reject();
  if (request && IsOneOf(request->type, "QF")) {
    client_.input.Consume(*request);
    SendReady(client_.parameters);
  }
  Advance();
}

// ---- to the client -----------------------------------------------------------------------------

void Session::SendReady(const ReportedParameters& parameters) {
  if (client_.state.phase() == Phase::kRejecting) {
    client_.state.EndRejection();
  }
  SendNotifications();
  const std::string changed = ChangedParameters(client_.parameters, parameters);
  client_.parameters = parameters;
  if (!changed.empty()) {
    client_.socket->Send(changed);
  }
  const bool rests = !client_.state.in_transaction() &&
                     std::exchange(announced_, ClientActivity::kIdle) != ClientActivity::kIdle;
  if (rests || FindParameter(changed, "application_name")) {
    Announce();
  }
  client_.ready_ms = context_.platform.NowMs();
  const char ready[] = {'Z', 0, 0, 0, 5, client_.state.status()};
  client_.socket->Send({ready, sizeof ready});
}

void Session::Subscribe(uint64_t node, Question<Subscription> question) {
  if (question.subject.committed) {
    client_.channels = question.subject.channels;
  }
  const Identity& identity = *client_.identity;
  context_.subscriptions.Subscribe(
      {this, client_.pid, identity.database_oid, identity.database, node}, std::move(question));
}

void Session::SendNotifications() {
  while (!client_.state.in_transaction() && !client_.socket->congested()) {
    const std::string messages = context_.subscriptions.Take(client_.pid, client_.channels);
    if (messages.empty()) {
      return;
    }
    client_.socket->Send(messages);
  }
}

void Session::OnNotified() {
  if (lease_ == nullptr || lease_->exchange().settled()) {
    SendNotifications();
  }
}

void Session::OnNotificationsLost(const Status& why) {
  client_.loss = std::make_unique<Status>(why);
  EndIfInTheWay();
}

// ---- the end -----------------------------------------------------------------------------------

void Session::Cancel(CancelReceipt receipt) {
  if (lease_ != nullptr) {
    lease_->Cancel(std::move(receipt));
  } else if (client_.state.phase() == Phase::kWaiting && !client_.state.in_transaction()) {
    context_.pools.Withdraw(*this);
    client_.state.StopWaiting();
    Reject(Cancelled());
  } else if (client_.state.phase() == Phase::kWaiting) {
    client_.cancelled = true;
  }
}

void Session::Kill() {
  if (lease_ != nullptr) {
    lease_->TerminateBackend();
  }
  Terminate(Shutdown(""));
  context_.pools.CloseIdleOf(client_.pid);
}

bool Session::idle() const {
  return !client_.state.in_transaction() &&
         (lease_ != nullptr
              ? lease_->exchange().settled()
              : client_.state.phase() == Phase::kIdle && client_.input.unread().empty());
}

ClientActivity Session::activity() const {
  if (client_.state.queued() || (lease_ != nullptr && !lease_->exchange().settled())) {
    return ClientActivity::kActive;
  }
  if (client_.state.status() == 'E') {
    return ClientActivity::kFailed;
  }
  return client_.state.in_transaction() ? ClientActivity::kInTransaction : ClientActivity::kIdle;
}

void Session::EndIfInTheWay() {
  if (open() && client_.loss != nullptr && (lease_ == nullptr || !lease_->exchange().in_doubt())) {
    Terminate(*client_.loss);
  } else if (context_.draining && idle() && client_.input.unread().empty()) {
    Terminate(Shutdown("The router of this node stops serving clients."));
  } else if (lease_ != nullptr && lease_->pinned() && idle() &&
             context_.pools.IsPaused(lease_->backend().node().id)) {
    Terminate(Shutdown("The session is pinned to a server that hands over or restarts."));
  }
}

void Session::Check() {
  if (lease_ != nullptr) {
    lease_->Check();
  }
  EndIfInTheWay();
  if (open() && context_.platform.NowMs() - client_.active_ms >= kAnnouncedAfterMs &&
      std::exchange(announced_, activity()) != activity()) {
    Announce();
  }
  if (idle() && client_.reported->idle_timeout_ms > 0 &&
      context_.platform.NowMs() - client_.active_ms > client_.reported->idle_timeout_ms) {
    Terminate(Status::Error("57P05", "terminating connection due to idle-session timeout"));
  } else if (client_.state.phase() == Phase::kIdle && client_.input.unread().empty() &&
             client_.resumption.idle_timeout_ms > 0 &&
             context_.platform.NowMs() - client_.ready_ms > client_.resumption.idle_timeout_ms) {
    Terminate(Status::Error("25P03", "terminating connection due to idle-in-transaction timeout"));
  }
}

void Session::Terminate(const Status& why) {
  if (lease_ == nullptr || !lease_->inside_reply()) {
    client_.socket->Send(ErrorMessage("FATAL", why));
  }
  Close();
}

void Session::Close() {
  if (client_.state.queued()) {
    context_.pools.Withdraw(*this);
    client_.state.StopWaiting();
  }
  if (lease_ != nullptr) {
    EndLease();
  }
  client_.state.Close();
  client_.socket.reset();
  context_.subscriptions.Leave(client_.pid);
  for (const auto& [id, link] : context_.view.links()) {
    link->Tell(Topic::kClientGone, client_.pid);
  }
  closed_();
}

ClientEntry Session::Entry() const {
  const auto told = client_.parameters == nullptr
                        ? std::nullopt
                        : FindParameter(*client_.parameters, "application_name");
  return {client_.pid,
          client_.identity->role_oid,
          client_.identity->database_oid,
          told ? std::string(*told) : client_.application_name.value_or(""),
          client_.address,
          client_.port,
          client_.tls,
          context_.platform.NowMs() - client_.started_ms};
}

std::vector<std::string> Session::Row() const {
  return {std::to_string(client_.pid),
          client_.identity->user,
          client_.identity->database,
          client_.application_name.value_or(""),
          client_.address,
          std::to_string(client_.port),
          client_.tls ? "t" : "f",
          client_.read_port ? "t" : "f",
          client_.state.queued() ? "waiting"
                                 : NameOf(std::min(activity(), ClientActivity::kInTransaction)),
          lease_ == nullptr ? "" : lease_->backend().node().name,
          lease_ == nullptr ? "" : std::to_string(lease_->backend().pid()),
          client_.reported == nullptr ? "" : client_.reported->pin,
          client_.reported == nullptr ? "" : client_.placement.AffinityName(*client_.reported)};
}

}  // namespace pgquorum::router
