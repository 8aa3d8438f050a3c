#include "router/session.h"

#include <utility>

#include "router/bug.h"
#include "router/client_errors.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr std::string_view kRequestTypes = "QPBDECSHFXdcf";

bool IsOneOf(char type, std::string_view types) {
  return types.find(type) != std::string_view::npos;
}

}  // namespace

Session::Session(Context& context, SessionStart start, std::function<void()> closed)
    : context_(context),
      client_(std::move(start)),
      closed_(std::move(closed)),
      active_ms_(context.platform.NowMs()) {
  client_.socket->SetReceiver(*this);
}

void Session::Begin(std::string_view input) {
  input_.Append(input);
  if (client_.identity->initial_state != nullptr) {
    Greet();
  } else {
    // Only a server knows the parameters, and whether the options are valid.
    Borrow(placement_.ForLogin());
  }
  Advance();
}

void Session::Greet() {
  state_.Greet();
  reported_ = client_.identity->initial_state;
  parameters_ = client_.identity->initial_parameters;
  if (client_.application_name) {
    parameters_ = WithParameter(parameters_, "application_name", *client_.application_name);
  }
  client_.socket->Send(
      *WithParameter(parameters_, "in_hot_standby", client_.read_port ? "on" : "off") +
      Frame('K', Int32(client_.pid) + Int32(client_.secret)) + Frame('Z', "I"));
}

// ---- from the client ---------------------------------------------------------------------------

void Session::OnReceived(std::string_view bytes) {
  input_.Append(bytes);
  Advance();
}

void Session::OnDrained() {
  if (lease_ != nullptr) {
    lease_->backend.SetReading(true);
  }
  Advance();
}

void Session::Advance() {
  while (open() && !input_.unread().empty() && Step()) {
  }
  if (!open()) {
    return;
  }
  const std::optional<Message> next = input_.inside_message() ? std::nullopt : input_.Peek();
  const bool incomplete_parse = next && next->type == 'P' && next->missing != 0;
  client_.socket->SetReading(input_.unread().size() < kWindowBytes || incomplete_parse);
  input_.Shrink();
}

bool Session::Step() {
  if (lease_ == nullptr ? state_.queued() || client_.socket->congested()
                        : lease_->HoldsInput(input_.inside_message())) {
    return false;
  }
  if (input_.inside_message()) {
    const std::string_view rest = input_.TakeRest();
    if (state_.forwards_message()) {
      lease_->backend.Send(rest);
    }
    return true;
  }
  if (input_.malformed() || !IsOneOf(input_.unread()[0], kRequestTypes)) {
    Terminate(Status::Error("08P01", "invalid frontend message"));
    return false;
  }
  const std::optional<Message> request = input_.Peek();
  if (!request) {
    return false;
  }
  const std::size_t limit = request->type == 'P' ? kMaxParseBytes : kWindowBytes;
  if ((IsOneOf(request->type, "PDCES") && request->size() > limit) ||
      statements_.bytes() > kMaxPreparedBytes) {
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
  if (state_.phase() == Phase::kRejecting || (lease_ == nullptr && IsOneOf(type, "SHdcf"))) {
    if (type == 'S') {
      Ready();
    }
    input_.Consume(request);
    return true;
  }
  if (lease_ == nullptr) {
    active_ms_ = placement_.retrying() ? active_ms_ : context_.platform.NowMs();
    Borrow(NextWish());
    return lease_ != nullptr;
  }
  if (lease_->only_begins && !lease_->attempt) {
    BeginAttempt();
  }
  const Exchange::Forwarded forwarded = lease_->exchange.Forward(request, reported_->settings);
  if (forwarded == Exchange::Forwarded::kLater) {
    return false;
  }
  state_.NoteMessage(forwarded == Exchange::Forwarded::kSent);
  if (lease_->attempt && IsOneOf(type, "QS")) {
    lease_->attempt->sent = true;
  }
  input_.Consume(request);
  return true;
}

// ---- borrowing ---------------------------------------------------------------------------------

Wish Session::NextWish() {
  const bool chooses =
      !state_.transaction_lost() && placement_.RoutingOf(*reported_) != Routing::kPrimary;
  const auto request = chooses ? OutlineRequest(input_.unread(), statements_) : RequestOutline();
  return placement_.ForRequest(*reported_, request, state_.in_transaction() ? begin_ : request.sql);
}

void Session::Borrow(Wish wish) {
  state_.Wait();
  wish.last_lease = last_lease_;
  wish.since_ms = active_ms_;
  if (Backend* backend = context_.pools.Request(*this, std::move(wish))) {
    Take(*backend);
  }
}

void Session::OnGranted(Backend& backend) {
  Take(backend);
  Advance();
}

void Session::Take(Backend& backend) {
  if (state_.phase() == Phase::kAwaitingLogin) {
    state_.StopWaiting();
    context_.pools.Release(backend);
    return Greet();
  }
  state_.Lease();
  lease_ = std::make_unique<Lease>(backend, statements_, context_.statements);
  backend.Attach(this);
  Backend::Contents& contents = backend.contents();
  const bool own_sequences = contents.last_lease == last_lease_;
  lease_->exchange.Restore(reported_->settings, client_.application_name, own_sequences,
                           site_commit_);
  if (!IsReader(backend.purpose())) {
    contents.last_lease = last_lease_ = ++context_.leases;
  }
  if (state_.transaction_lost()) {
    return lease_->exchange.BeginLostTransaction();
  }
  if (state_.in_transaction()) {
    lease_->exchange.SendHidden(begin_);
  }
  BeginAttempt();
}

void Session::BeginAttempt() {
  lease_->only_begins = false;
  if (!placement_.may_retry() ||
      (lease_->backend.purpose() == Purpose::kReadWrite && !PGQUORUM_ROUTER_BUG(kWriteAttempted))) {
    return;
  }
  const RequestOutline request = OutlineRequest(input_.unread(), statements_);
  if (!request.repeatable) {
    return;
  }
  if (!state_.in_transaction() && input_.unread()[0] == 'Q' && OnlyBegins(request.sql)) {
    lease_->only_begins = true;
    begin_ = request.sql;
  }
  lease_->attempt = {RedirectMemory::KeyOf(*client_.identity, request.sql)};
  input_.Mark();
  statements_.Begin();
}

void Session::OnRefused(const Status& why) {
  state_.StopWaiting();
  if (state_.phase() == Phase::kStarting || state_.in_transaction() || why.sqlstate() != "53300") {
    return Terminate(why);
  }
  Reject(why);
}

// Answers the request that waits with an error.
void Session::Reject(const Status& error) {
  client_.socket->Send(ErrorMessage("ERROR", error));
  placement_.NoteAnswer(true);
  const std::optional<Message> request = input_.Peek();
  state_.Reject();
  if (request && IsOneOf(request->type, "QF")) {
    input_.Consume(*request);
    Ready();
  }
  Advance();
}

// ReadyForQuery without a backend.
void Session::Ready() {
  if (state_.phase() == Phase::kRejecting) {
    state_.EndRejection();
  }
  client_.socket->Send(Frame('Z', std::string(1, state_.status())));
}

void Session::Cancel(uint32_t secret) {
  if (secret != client_.secret) {
    return;
  }
  if (lease_ != nullptr) {
    lease_->backend.Cancel();
  } else if (state_.phase() == Phase::kWaiting && !state_.in_transaction()) {
    context_.pools.Withdraw(*this);
    state_.StopWaiting();
    Reject(Status::Error("57014", "canceling statement due to user request"));
  }
}

// ---- from the backend --------------------------------------------------------------------------

void Session::OnBackendMessage(const Message& message) {
  if (message.type == kControlMessage) {
    return OnReport(message.body());
  }
  const Exchange::Response response = lease_->exchange.OnResponse(message);
  const bool failed = lease_->attempt && lease_->attempt->failed;
  if (message.type == 'E') {
    OnError(message, response);
  } else if (response == Exchange::Response::kUnexpected) {
    Terminate(Status::Error("08P01", "the server sent an unexpected message"));
  } else if (message.type == 'Z' && failed) {
    Retry();
  } else if (message.type == 'Z' && response == Exchange::Response::kForClient) {
    OnReady();
  } else if (response == Exchange::Response::kForClient && !failed) {
    Deliver(message.bytes);
  }
  if (!input_.unread().empty()) {
    Advance();
  }
}

void Session::OnBackendRest(std::string_view bytes) {
  if (!lease_->attempt) {
    Deliver(bytes);
  }
}

void Session::OnReport(std::string_view report) {
  const Topic topic = report.empty() ? Topic::kLog : static_cast<Topic>(report[0]);
  report.remove_prefix(report.empty() ? 0 : 1);
  if (topic == Topic::kCommit) {
    placement_.NoteCommit(Decode<WalPosition>(report).value_or(WalPosition()));
  } else if (topic == Topic::kSiteCommit) {
    site_commit_ = lease_->backend.contents().site_commit = Decode<uint64_t>(report).value_or(0);
  } else if (topic == Topic::kAwaited) {
    placement_.NoteAwaited(Decode<WalPosition>(report).value_or(WalPosition()));
  } else if (topic == Topic::kRedirect) {
    lease_->redirect = Decode<Workload>(report).value_or(Workload::kAuto);
  } else if (topic == Topic::kParseContext) {
    lease_->exchange.OnParseContext(Decode<uint64_t>(report).value_or(0));
  } else if (topic == Topic::kDeallocate) {
    const std::string name = Decode<std::string>(report).value_or("");
    statements_.Deallocate(name);
    lease_->backend.contents().statements.Deallocate(name);
  }
}

void Session::OnError(const Message& error, Exchange::Response response) {
  const std::string_view sqlstate = ErrorField(error.body(), 'C');
  const std::string_view routine = ErrorField(error.body(), 'R');
  const bool fatal =
      ErrorField(error.body(), 'V') != "ERROR" || response == Exchange::Response::kUnexpected;
  const bool reader = IsReader(lease_->backend.purpose());
  // A read can run elsewhere; or the server has died, or stops for a switchover.
  if (fatal && ((lease_->attempt && reader) || routine.starts_with("secure_") ||
                (lease_->paused && sqlstate == "57P01"))) {
    return lease_->backend.Cut(ErrorOf(error.body()));
  }
  if (fatal) {
    return Terminate(ErrorOf(error.body()));
  }
  // The primary has the last word on any error of a read but a cancel. The read port has only
  // readers.
  const bool repeats = client_.read_port ? sqlstate.starts_with("40")
                                         : lease_->redirect || (reader && sqlstate != "57014");
  if (lease_->attempt && (repeats || lease_->attempt->failed)) {
    lease_->attempt->failed = true;
  } else if (state_.transaction_lost()) {
    state_.NoteLossTold();
    Deliver(ErrorMessage("ERROR", LostTransaction()));
  } else if (const auto target = std::exchange(lease_->redirect, std::nullopt)) {
    placement_.NoteRedirect(*target);
    Deliver(ErrorMessage("ERROR", MisplacedTransaction()));
  } else {
    response == Exchange::Response::kStaleStatement ? Deliver(StaleStatementError())
                                                    : Deliver(error.bytes);
  }
}

void Session::Deliver(std::string_view bytes) {
  if (lease_->attempt && lease_->attempt->held.size() + bytes.size() < kWindowBytes) {
    lease_->attempt->held += bytes;
    return;
  }
  SettleAttempt();
  client_.socket->Send(bytes);
  if (client_.socket->congested()) {
    lease_->backend.SetReading(false);
  }
}

// The client gets its answer from this backend.
void Session::SettleAttempt() {
  if (lease_->attempt) {
    client_.socket->Send(lease_->attempt->held);
    lease_->attempt.reset();
    input_.Unmark();
    statements_.Commit();
    placement_.NoteAnswer(true);
  }
}

void Session::OnReady() {
  Backend& backend = lease_->backend;
  SettleAttempt();
  Deliver(ChangedParameters(parameters_, backend.parameters()));
  parameters_ = backend.parameters();
  state_.NoteReady(lease_->exchange.transaction_status());
  const char ready[] = {'Z', 0, 0, 0, 5, state_.status()};
  Deliver({ready, sizeof ready});
  placement_.NoteAnswer(backend.purpose() == Purpose::kReadWrite);
  if (state_.in_transaction()) {
    return;
  }
  lease_->redirect.reset();
  reported_ = backend.state();
  active_ms_ = context_.platform.NowMs();
  const bool moves = Redirects(backend.purpose()) && reported_->pin_is_setting;
  const bool pinned = (!reported_->pin.empty() && !moves) || !lease_->exchange.reusable();
  if (std::exchange(lease_->pinned, pinned) != pinned) {
    context_.pools.SetPinned(backend, pinned);
  }
  if (!pinned && lease_->exchange.settled() && !ForwardsRest()) {
    EndLease();
  }
  if (context_.draining || pinned) {
    Check();
  }
}

// The failed attempt has ended, or its backend is gone.
void Session::Retry() {
  Backend& backend = lease_->backend;
  if (backend.connected() && !lease_->exchange.settled()) {
    return;
  }
  if (backend.connected() && lease_->exchange.transaction_status() != 'I') {
    return lease_->exchange.SendHidden("ROLLBACK");
  }
  placement_.NoteRetry(lease_->attempt->text_key, lease_->redirect);
  EndLease();
  statements_.Rollback();
  input_.Rewind();
}

void Session::EndLease() {
  Backend& backend = lease_->backend;
  const Exchange& exchange = lease_->exchange;
  if (backend.connected()) {
    const bool clean = exchange.settled() && exchange.reusable() &&
                       exchange.transaction_status() == 'I' && backend.state()->pin.empty() &&
                       !ForwardsRest();
    clean ? context_.pools.Release(backend) : context_.pools.Discard(backend);
  }
  lease_.reset();
  state_.EndLease();
}

void Session::OnBackendLost(bool inside_message) {
  const bool reader = IsReader(lease_->backend.purpose());
  if (lease_->attempt &&
      (reader || lease_->attempt->failed || PGQUORUM_ROUTER_BUG(kWriteAttempted))) {
    Retry();
    return Advance();
  }
  ++context_.counters.lost_transactions;
  if (inside_message) {
    Close();
  } else if ((lease_->exchange.in_doubt() && !PGQUORUM_ROUTER_BUG(kDoubtIgnored)) ||
             ForwardsRest()) {
    Terminate(reader ? LostTransaction() : UnknownOutcome());
  } else if (lease_->paused) {
    Terminate(
        Shutdown("The transaction outlasted router_drain_timeout in a switchover or restart."));
  } else if (lease_->pinned || !lease_->backend.state()->pin.empty()) {
    Terminate(Shutdown("The server that held the state of this session is gone."));
  } else {
    PGQUORUM_ROUTER_BUG(kLossNotTold) ? state_.NoteReady('I') : state_.NoteBackendLost();
    EndLease();
    Advance();
  }
}

// ---- the end -----------------------------------------------------------------------------------

void Session::Check() {
  if (!open()) {
    return;
  }
  if (lease_ != nullptr && context_.pools.IsPaused(lease_->backend.node().id)) {
    lease_->paused = true;
  }
  if (state_.queued() || state_.in_transaction() ||
      (lease_ != nullptr && !lease_->exchange.settled()) ||
      (lease_ == nullptr && !input_.unread().empty())) {
    return;
  }
  if (context_.draining) {
    Terminate(Shutdown("The router of this node stops serving clients."));
  } else if (lease_ != nullptr && context_.pools.IsPaused(lease_->backend.node().id)) {
    Terminate(Shutdown("The session is pinned to a server that hands over or restarts."));
  } else if (reported_->idle_timeout_ms > 0 &&
             context_.platform.NowMs() - active_ms_ > reported_->idle_timeout_ms) {
    Terminate(Status::Error("57P05", "terminating connection due to idle-session timeout"));
  }
}

void Session::Terminate(const Status& why) {
  client_.socket->Send(ErrorMessage("FATAL", why));
  Close();
}

void Session::Close() {
  if (state_.queued()) {
    context_.pools.Withdraw(*this);
    state_.StopWaiting();
  }
  if (lease_ != nullptr) {
    EndLease();
  }
  state_.Close();
  client_.socket.reset();
  closed_();
}

std::vector<std::string> Session::Row() const {
  const PeerInfo peer = client_.socket->Peer();
  const char* state = state_.queued()                                    ? "waiting"
                      : lease_ != nullptr && !lease_->exchange.settled() ? "active"
                      : state_.in_transaction()                          ? "idle in transaction"
                                                                         : "idle";
  return {std::to_string(client_.pid),
          client_.identity->user,
          client_.identity->database,
          client_.application_name.value_or(""),
          peer.address,
          std::to_string(peer.port),
          peer.tls ? "t" : "f",
          client_.read_port ? "t" : "f",
          state,
          lease_ == nullptr ? "" : lease_->backend.node().name,
          lease_ == nullptr ? "" : std::to_string(lease_->backend.pid()),
          reported_ == nullptr ? "" : reported_->pin};
}

}  // namespace pgquorum::router
