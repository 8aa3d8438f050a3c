// What becomes of a client's request when its lease loses the backend.
#include <utility>

#include "router/bug.h"
#include "router/client_errors.h"
#include "router/lease.h"

#include "base/pure.h"

namespace pgquorum::router {

void Lease::OnBackendLost() {
  const bool reader = IsReader(backend_->purpose());
  const bool in_doubt =
      (exchange_.in_doubt() && !PGQUORUM_ROUTER_BUG(kDoubtIgnored)) || ForwardsRest();
  if (attempt_ && (reader || attempt_->failed || attempt_->only_begins ||
                   PGQUORUM_ROUTER_BUG(kWriteAttempted))) {
    Retry();
    return owner_.Advance();
  }
  if (!in_doubt && !holds_state() &&
      (!client_.state.in_transaction() || client_.resumption.possible())) {
    SendHeld();
    owner_.EndLease();
    return owner_.Advance();
  }
  ++context_.counters.lost_transactions;
  if (inside_reply()) {
    owner_.Terminate(UnknownOutcome(""));
  } else if (in_doubt && reader) {
    FailRequest(LostTransaction());
  } else if (in_doubt) {
    resolving_ = true;
    ++context_.session_counters.pending_outcomes;
    context_.outcomes.Ask(*this, backend_->tracker(), exchange_.unanswered());
  } else if (paused_) {
    owner_.Terminate(
        Shutdown("The transaction outlasted router_drain_timeout in a switchover or restart."));
  } else if (holds_state()) {
    owner_.Terminate(LostState());
  } else {
    client_.resumption = {};
    if (PGQUORUM_ROUTER_BUG(kLossNotTold)) {
      client_.state.NoteReady('I');
    } else {
      client_.state.NoteBackendLost();
    }
    owner_.EndLease();
  }
  owner_.Advance();
}

void Lease::OnOutcome(const Outcome& outcome) {
  SessionCounters& counters = context_.session_counters;
  resolving_ = false;
  --counters.pending_outcomes;
  client_.placement.NoteCommit(outcome.position);
  if (outcome.verdict == Verdict::kCommitted) {
    CompleteRequest(outcome);
  } else if (outcome.verdict != Verdict::kNotCommitted) {
    ++counters.unknown_outcomes;
    owner_.Terminate(UnknownOutcome(outcome.detail));
  } else if (attempt_ && !attempt_->cancelled && replays() && outcome.replayable &&
             !holds_state() && client_.loss == nullptr) {
    ++counters.aborted_outcomes;
    ++counters.replays;
    Retry();
  } else {
    ++counters.aborted_outcomes;
    FailRequest(LostTransaction());
  }
  owner_.Advance();
}

void Lease::CompleteRequest(const Outcome& outcome) {
  const std::string ready = Frame('Z', "I");
  std::string replies;
  for (uint32_t hidden = exchange_.unanswered().hidden_before; hidden > 0; --hidden) {
    replies += ready;
  }
  replies += outcome.replies + ready;
  bool complete = true;
  for (std::string_view rest = replies; const std::optional<Message> reply = FirstMessage(rest);) {
    rest.remove_prefix(reply->bytes.size());
    const Exchange::Response response = exchange_.OnResponse(*reply);
    complete = complete && response != Exchange::Response::kUnexpected;
    held_ += response == Exchange::Response::kForClient && reply->type != 'Z' ? reply->bytes : "";
  }
  if (!complete || !exchange_.settled()) {
    ++context_.session_counters.unknown_outcomes;
    return owner_.Terminate(
        UnknownOutcome("The request has committed, but its answer is incomplete."));
  }
  ++context_.session_counters.committed_outcomes;
  SendHeld();
  client_.state.NoteReady('I');
  client_.resumption = {};
  client_.active_ms = context_.platform.NowMs();
  owner_.SendReady(client_.parameters);
  if (outcome.session_changed || holds_state()) {
    owner_.Terminate(LostState());
  } else {
    owner_.EndLease();
  }
}

// The client stays only if it loses nothing but its transaction, and that has a certain status.
void Lease::FailRequest(const Status& error) {
  const char status = exchange_.status_after_failure(client_.state.in_transaction());
  if (status == 0 || holds_state()) {
    return owner_.Terminate(error);
  }
  const bool whole = requests_ != answers_;
  exchange_.FailAll();
  SendHeld();
  SendToClient(ErrorMessage("ERROR", error));
  client_.resumption = {};
  client_.active_ms = context_.platform.NowMs();
  client_.state.NoteReady(status);
  client_.state.NoteBackendLost();
  owner_.EndLease();
  if (whole) {
    owner_.SendReady(client_.parameters);
  } else {
    client_.state.Reject();
  }
}

}  // namespace pgquorum::router
