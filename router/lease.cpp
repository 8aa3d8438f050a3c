#include "router/lease.h"

#include <utility>

#include "router/bug.h"
#include "router/client_errors.h"
#include "router/redirect.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// A client that pipelines is this far ahead of its answers at most. If others wait, it gives the
// backend up after as many requests.
constexpr uint32_t kRequestsPerTurn = 32;
// As much as the server's own send buffer holds.
constexpr std::size_t kHeldReplyBytes = 8192;

// The server has died, or was stopped at once. Its clients here stay.
bool IsLastWord(const Message& message) {
  const std::string_view routine = ErrorField(message.body(), 'R');
  return routine.starts_with("secure_") || routine == "quickdie";
}

// Of an unlogged table, or of what needs a transaction id.
bool IsRefusalOfStandby(const Message& error) {
  const std::string_view routine = ErrorField(error.body(), 'R');
  return routine == "get_relation_info" || routine == "PreventCommandDuringRecovery";
}

}  // namespace

Lease::Lease(Context& context, Client& client, LeaseOwner& owner, Backend& backend)
    : context_(context),
      client_(client),
      owner_(owner),
      backend_(backend.shared_from_this()),
      exchange_(backend, client.statements, context.statements) {
  backend.Attach(this);
  NoteRequest();
  // One client's escapes must not cost another its outcome.
  if (!backend.tracker().guarded() && context.platform.NowMs() >= client.escapes_until_ms) {
    exchange_.SendCommand(OutcomeBody(OutcomeKind::kGuarded));
    backend.tracker().NoteGuardCommand();
  }
  client.MoveTo(backend, exchange_, ++context.leases);
}

// ---- from the client ---------------------------------------------------------------------------

// A client that pipelines must come to the end of a transaction before it can change its backend.
bool Lease::HoldsInput() const {
  if (resolving_ || backend_->congested() || (attempt_ && attempt_->sent)) {
    return true;
  }
  if (client_.input.inside_message() || requests_ == answers_ || !exchange_.awaits_ready()) {
    return false;
  }
  return paused_ || client_.loss != nullptr || Redirects(backend_->purpose()) ||
         requests_ - answers_ >= kRequestsPerTurn ||
         (requests_ >= kRequestsPerTurn && !pinned_ && context_.pools.IsWanted(*backend_));
}

void Lease::NoteRequest() {
  if (const ControlLink* link = context_.view.Find(backend_->node().id);
      link != nullptr && link->status()) {
    backend_->tracker().NoteRequest(*link->status());
  }
}

bool Lease::Forward(const Message& request) {
  if (answers_ != 0 && exchange_.settled()) {
    NoteRequest();
  }
  if (!attempt_ && !exchange_.in_doubt()) {
    BeginAttempt();
  }
  if (attempt_ && attempt_->sent) {
    return false;
  }
  const Exchange::Forwarded forwarded = exchange_.Forward(request, client_.reported->settings);
  if (forwarded == Exchange::Forwarded::kLater) {
    return false;
  }
  const bool sent = forwarded == Exchange::Forwarded::kSent;
  client_.state.NoteMessage(sent);
  if (sent && (request.type == 'Q' || request.type == 'S' || request.type == 'F')) {
    ++requests_;
    if (attempt_) {
      attempt_->sent = true;
    }
  }
  return true;
}

void Lease::BeginAttempt() {
  const bool in_transaction = client_.state.in_transaction();
  if (!client_.placement.may_retry() || holds_state() ||
      (in_transaction && client_.resumption.sql.empty())) {
    return;
  }
  const RequestOutline request = OutlineRequest(client_.input.unread(), client_.statements);
  client_.resumption.only_to_end = client_.resumption.only_to_end && !request.ends_first;
  if (in_transaction && !client_.resumption.possible()) {
    return;
  }
  const bool repeats = !writer() || replays() || PGQUORUM_ROUTER_BUG(kWriteAttempted);
  // Such a request could not follow a redirect, so its transaction goes to the primary first.
  const bool moves =
      in_transaction && Redirects(backend_->purpose()) &&
      (!request.repeatable || (client_.state.status() == 'E' && !request.ends_first));
  // Without a statement, it may continue a portal.
  if ((in_transaction && request.sql.empty() &&
       (request.repeatable || client_.resumption.has_portal)) ||
      !(moves || request.only_begins || (repeats && request.repeatable))) {
    return;
  }
  if (request.only_begins && repeats && !in_transaction) {
    resumption_.sql = request.sql;
  }
  attempt_ = {RedirectMemory::KeyOf(*client_.identity, request.sql), request.only_begins, moves,
              moves};
  client_.input.Mark();
  client_.statements.Begin();
  if (moves) {
    Retry();
  }
}

// The failed attempt has ended, or its backend is gone.
void Lease::Retry() {
  if (backend_->connected() && !exchange_.settled()) {
    return;
  }
  if (backend_->connected() && exchange_.transaction_status() != 'I') {
    return exchange_.SendHidden("ROLLBACK");
  }
  const Attempt attempt = attempt_.value_or(Attempt());
  client_.cancelled = attempt.cancelled;
  client_.sequences = attempt.sequences.value_or(client_.sequences);
  if (writer() || attempt.behind) {
    client_.placement.NoteRepetition();
  } else {
    client_.placement.NoteRetry(attempt.text_key, redirect_);
  }
  owner_.EndLease();
  client_.statements.Rollback();
  client_.input.Rewind();
}

void Lease::Cancel(CancelReceipt receipt) {
  if (attempt_) {
    attempt_->cancelled = true;
  }
  if (!resolving_) {
    backend_->Cancel(std::move(receipt));
  }
}

void Lease::TerminateBackend() {
  terminated_ = true;
  ControlLink* link = context_.view.Find(backend_->node().id);
  if (!resolving_) {
    if (link != nullptr && link->serves_sessions()) {
      link->Tell(Topic::kTerminate, backend_->pid());
    } else {
      backend_->Cancel();
    }
  }
}

void Lease::Check() {
  paused_ = paused_ || context_.pools.IsPaused(backend_->node().id);
  if (exchange_.only_prepared() && !client_.state.in_transaction() && !attempt_ && !resolving_) {
    exchange_.SendHiddenSync();
  }
  // Its next statement would read old data here, and its locks may be what replay waits for.
  const ControlLink* link = context_.view.Find(backend_->node().id);
  if (IsReader(backend_->purpose()) && client_.resumption.possible() && exchange_.settled() &&
      !client_.resumption.has_portal && !attempt_ && !holds_state() && link != nullptr &&
      link->status() && context_.view.Lags(*link)) {
    owner_.EndLease();
    owner_.Advance();
  }
}

// ---- from the backend --------------------------------------------------------------------------

void Lease::OnBackendMessage(const Message& message) {
  if (message.type == kControlMessage) {
    return OnReport(message.body());
  }
  if (message.type != 'N' || !IsLastWord(message)) {
    OnResponse(message);
  }
  if (message.type == 'Z' || !client_.input.unread().empty()) {
    owner_.Advance();
  }
}

void Lease::OnBackendRest(std::string_view bytes) {
  if (!attempt_) {
    SendToClient(bytes);
  }
}

void Lease::OnReport(std::string_view report) {
  const Topic topic = report.empty() ? Topic::kLog : static_cast<Topic>(report[0]);
  report.remove_prefix(report.empty() ? 0 : 1);
  if (attempt_ && !attempt_->sequences && topic == Topic::kSequences) {
    attempt_->sequences = client_.sequences;
  }
  if (client_.Note(topic, report, *backend_)) {
    return;
  }
  if (topic == Topic::kRedirect) {
    redirect_ = Decode<Workload>(report).value_or(Workload::kAuto);
    if (attempt_ && RedirectsOnce(report)) {
      attempt_->text_key = 0;  // no text is remembered
    }
  } else if (topic == Topic::kParseContext) {
    exchange_.OnParseContext(report);
  } else if (topic == Topic::kResume) {
    resumption_ = Decode<Resumption>(report).value_or(Resumption());
  } else if (topic == Topic::kListen) {
    owner_.Subscribe(backend_->node().id,
                     Decode<Question<Subscription>>(report).value_or(Question<Subscription>()));
  } else if (topic == Topic::kSync) {
    context_.view.SendAnswer(backend_->node().id, {Decode<uint64_t>(report).value_or(0)});
  } else if (topic == Topic::kStatements) {
    const auto question = Decode<Question<std::string>>(report).value_or(Question<std::string>());
    context_.view.SendAnswer(backend_->node().id,
                             {question.ticket, {}, Encode(exchange_.Statements(question.subject))});
  } else if (attempt_ && topic == Topic::kOpaque) {
    attempt_->opaque = true;
  } else if (attempt_ && (topic == Topic::kBehind || topic == Topic::kRedirectNode)) {
    attempt_->failed = attempt_->behind = true;
    client_.placement.NoteNode(Decode<uint64_t>(report).value_or(0));
  }
}

void Lease::OnResponse(const Message& message) {
  const Exchange::Response response = exchange_.OnResponse(message);
  const bool for_client = response == Exchange::Response::kForClient;
  const bool failed = attempt_ && attempt_->failed;
  if (message.type == 'E') {
    OnError(message, response);
  } else if (response == Exchange::Response::kUnexpected) {
    owner_.Terminate(Status::Error("08P01", "the server sent an unexpected message"));
  } else if (message.type == 'Z' && failed) {
    Retry();
  } else if (message.type == 'Z' && for_client) {
    OnReady();
  } else if (message.type == 'Z' && client_.input.unread().empty()) {
    ReleaseIfIdle();
  } else if (for_client && !failed) {
    Deliver(message.bytes);
  }
}

void Lease::OnError(const Message& error, Exchange::Response response) {
  resumption_ = {};
  const std::string_view sqlstate = ErrorField(error.body(), 'C');
  const bool fatal =
      ErrorField(error.body(), 'V') != "ERROR" || response == Exchange::Response::kUnexpected;
  const bool reader = IsReader(backend_->purpose());
  const bool timed_out = sqlstate.starts_with("25");
  const bool movable = reader && !timed_out &&
                       (attempt_ || (!exchange_.in_doubt() && client_.resumption.possible()));
  // The write gate closes when the primary is about to go, so a replay waits for the next one.
  const bool gated = attempt_ && replays() && !holds_state() && sqlstate == "40001" &&
                     ErrorField(error.body(), 'R') == "RefuseAtGate";
  if (gated || (fatal && (movable || IsLastWord(error) || (paused_ && sqlstate == "57P01")))) {
    return backend_->Cut(ErrorOf(error.body()));
  }
  if (fatal) {
    terminated_ = true;
    return owner_.Terminate(ErrorOf(error.body()));
  }
  if (response == Exchange::Response::kHidden) {
    return;
  }
  // The primary has the last word on any error of a read but a cancel. The read port has only
  // readers.
  const bool repeats =
      client_.read_port ? sqlstate.starts_with("40") : redirect_ || (reader && sqlstate != "57014");
  if (attempt_ && (repeats || attempt_->failed)) {
    attempt_->failed = true;
  } else if (client_.state.transaction_lost()) {
    client_.state.NoteLossTold();
    Deliver(ErrorMessage("ERROR", LostTransaction()));
  } else if (redirect_ ||
             (backend_->purpose() == Purpose::kReadAttempt && IsRefusalOfStandby(error))) {
    client_.placement.NoteRedirect(
        std::exchange(redirect_, std::nullopt).value_or(Workload::kAuto));
    Deliver(ErrorMessage("ERROR", MisplacedTransaction()));
  } else {
    if (response == Exchange::Response::kStaleStatement) {
      Deliver(StaleStatementError());
    } else {
      Deliver(exchange_.WithOwnName(error));
    }
  }
}

// A writer flushes its replies before it commits. They wait here, as they would have in the server.
void Lease::Deliver(std::string_view message) {
  const bool reply = std::string_view("123tTnDCsI").find(message[0]) != std::string_view::npos;
  const std::size_t size = held_.size() + message.size();
  if (attempt_ && size < kWindowBytes && (reply || (!writer() && message[0] != 'G'))) {
    held_ += message;
    return;
  }
  // A later redirect would come too late.
  if (attempt_ && backend_->purpose() == Purpose::kReadAttempt &&
      (attempt_->opaque || exchange_.may_redirect_late())) {
    redirect_ = Workload::kAuto;
    return backend_->Cut(Status::Error("08006", "the request moves to the primary"));
  }
  const bool holds = reply && message.size() < kHeldReplyBytes && exchange_.may_hold_replies();
  if (!holds || size > kHeldReplyBytes) {
    SendHeld();
  }
  if (holds) {
    held_ += message;
  } else {
    SendToClient(message);
  }
}

// The client gets its answer from this backend.
void Lease::SendHeld() {
  if (std::exchange(attempt_, std::nullopt)) {
    client_.input.Unmark();
    client_.statements.Commit();
    client_.placement.NoteAnswer(client_.state.status() != 'E');  // its retry is yet to come
  }
  if (!held_.empty()) {
    SendToClient(held_);
    held_.clear();
  }
}

void Lease::SendToClient(std::string_view bytes) {
  client_.socket->Send(bytes);
  if (client_.socket->congested()) {
    backend_->SetReading(false);
  }
}

void Lease::OnReady() {
  SendHeld();
  // The server skips a Query behind a failed message.
  answers_ = exchange_.settled() ? requests_ : answers_ + 1;
  client_.state.NoteReady(exchange_.transaction_status());
  client_.resumption = std::exchange(resumption_, {});
  if (!client_.state.in_transaction()) {
    client_.resumption = {};
  }
  owner_.SendReady(backend_->parameters());
  client_.placement.NoteAnswer(writer());
  ReleaseIfIdle();
}

void Lease::ReleaseIfIdle() {
  if (client_.state.in_transaction() || !backend_->connected()) {
    return;
  }
  redirect_.reset();
  client_.reported = backend_->state();
  client_.active_ms = context_.platform.NowMs();
  const bool moves = Redirects(backend_->purpose()) && client_.reported->pin_is_setting;
  const bool pinned = (!client_.reported->pin.empty() && !moves) || !exchange_.reusable();
  if (std::exchange(pinned_, pinned) != pinned) {
    context_.pools.SetPinned(*backend_, pinned);
  }
  if (!pinned && exchange_.settled() && !ForwardsRest()) {
    owner_.EndLease();
  }
}

void Lease::End() {
  if (std::exchange(resolving_, false)) {
    --context_.session_counters.pending_outcomes;
    context_.outcomes.Withdraw(*this);
  }
  if (!backend_->connected()) {
    return;
  }
  if (!backend_->tracker().guarded()) {
    client_.escapes_until_ms = context_.platform.NowMs() + kEscapeSeriesMs;
  }
  const bool whole = exchange_.reusable() && !ForwardsRest() && !backend_->inside_message();
  if (whole && !exchange_.settled()) {
    context_.pools.Abandon(*backend_);
  } else if (whole && !terminated_ && exchange_.transaction_status() == 'I' &&
             backend_->state()->pin.empty()) {
    context_.pools.Release(*backend_);
  } else {
    context_.pools.Discard(*backend_);
  }
}

}  // namespace pgquorum::router
