#include "router/outcome.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "router/bug.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// The last `count` messages of a marker's tail; empty if it has fewer.
std::optional<std::vector<Message>> LastReplies(std::string_view tail, uint64_t count) {
  std::vector<Message> replies;
  while (!tail.empty()) {
    const std::optional<Message> reply = FirstMessage(tail);
    if (!reply || reply->missing != 0 || !IsAcknowledgement(reply->type)) {
      return std::nullopt;
    }
    replies.push_back(*reply);
    tail.remove_prefix(reply->size());
  }
  if (count > replies.size()) {
    return std::nullopt;
  }
  replies.erase(replies.begin(), replies.end() - static_cast<std::ptrdiff_t>(count));
  return replies;
}

char RequestAnsweredBy(char acknowledgement) {
  const std::size_t at = std::string_view("123n").find(acknowledgement);
  return at == std::string_view::npos ? 'E' : "PBCD"[at];
}

// Only the router knows whether more messages follow the Execute of a COMMIT.
bool CompletesRequest(MarkerKind kind, const std::vector<Message>& replies,
                      std::string_view messages) {
  if (kind == MarkerKind::kQuery) {
    return messages.ends_with('Q');
  }
  std::string answered;
  for (const Message& reply : replies) {
    answered += RequestAnsweredBy(reply.type);
  }
  return kind == MarkerKind::kExtended && answered + 'S' == messages;
}

}  // namespace

Outcome Unproven(std::string_view why) {
  Outcome outcome;
  outcome.detail = std::string("The request may or may not have been committed. ").append(why);
  return outcome;
}

bool CommitTracker::Observe(const Message& message) {
  const char type = message.type;
  last_reply_open_ = message.missing != 0;
  if (IsReply(type)) {
    ++replies_;
    replayable_ = replayable_ && type != 'G' && type != 'H';
  } else if (type == 'Z') {
    ++answered_;
    replies_ = sequence_reports_ = 0;
    failed_ = false;
    guard_ = guard_ == Guard::kOnAfterReady ? Guard::kOn : guard_;
    replayable_ = replayable_ || message.body() == "I";
  } else if (IsSequenceReport(type, message.body())) {
    ++sequence_reports_;
  } else if (type == 'E') {
    failed_ = failed_ || ErrorField(message.body(), 'V') == "ERROR";
  } else if (type == kControlMessage &&
             message.body().starts_with(static_cast<char>(Topic::kOutcome))) {
    OnReport(message.body());
    return true;
  }
  return false;
}

void CommitTracker::OnReport(std::string_view body) {
  if (auto marking = DecodeOutcomeBody<Marking>(OutcomeKind::kMarking, body)) {
    marking_ = marking;
    answered_ = 0;
  } else if (body.starts_with(OutcomeBody(OutcomeKind::kGuarded))) {
    guard_ = Guard::kOnAfterReady;
  } else if (body.starts_with(OutcomeBody(OutcomeKind::kNoReplay))) {
    replayable_ = false;
  } else if (!PGQUORUM_ROUTER_BUG(kWarningIgnored)) {
    guard_ = Guard::kOff;  // also for a report of a later release
  }
}

void CommitTracker::NoteRequest(const NodeStatus& status) {
  if (marking_ && status.boot_id == marking_->boot_id &&
      status.position.timeline == marking_->position.timeline) {
    marking_->position = std::max(marking_->position, status.position);
  }
}

std::optional<OutcomeQuestion> CommitTracker::question() const {
  if (!marking_ || guard_ != Guard::kOn) {
    return std::nullopt;
  }
  return OutcomeQuestion{marking_->backend, answered_, marking_->generation, marking_->position};
}

Outcome CommitTracker::Judge(const Finding& finding, const Unanswered& unanswered) const {
  using Kind = Finding::Kind;
  if (!marking_ && !PGQUORUM_ROUTER_BUG(kOldServerTrusted)) {
    return Unproven("Its server, a standby or an earlier release, does not mark commits.");
  }
  if (guard_ != Guard::kOn || finding.kind == Kind::kEscape) {
    return Unproven("Its server connection has done work that no commit record decides.");
  }
  if (finding.kind == Kind::kPossibleLoss) {
    return Unproven("The failover may have lost commits.");
  }
  if (finding.kind == Kind::kCommit) {
    Outcome outcome = JudgeCommit(finding.marker, unanswered);
    outcome.position = finding.position;
    return outcome;
  }
  if (marking_ && finding.kind != Kind::kNothing) {
    return Unproven("The primary cannot read the WAL since its start.");
  }
  Outcome outcome;
  outcome.verdict = Verdict::kNotCommitted;
  outcome.replayable = replayable_ || PGQUORUM_ROUTER_BUG(kLockReplayed);
  return outcome;
}

Outcome CommitTracker::JudgeCommit(const Marker& marker, const Unanswered& unanswered) const {
  const bool begun = unanswered.hidden_before == 0;
  const uint64_t received = begun ? replies_ : 0;
  Outcome outcome;
  outcome.detail = "A transaction of the request was committed, but the rest may not have run.";
  if (unanswered.requests != 1 || marker.request != answered_ + unanswered.hidden_before ||
      failed_ || received > marker.replies) {
    return outcome;
  }
  const auto missing = LastReplies(marker.tail, marker.replies - received);
  if (!missing || last_reply_open_) {
    if (marker.kind == MarkerKind::kQuery) {
      outcome.detail = "The request was committed, but a part of its result is lost.";
    }
    return outcome;
  }
  if (!CompletesRequest(marker.kind, *missing, unanswered.messages) &&
      !PGQUORUM_ROUTER_BUG(kPartialCompleted)) {
    return outcome;
  }
  outcome.verdict = Verdict::kCommitted;
  outcome.detail.clear();
  outcome.session_changed =
      (marker.session_changed || marker.sequence_reports > (begun ? sequence_reports_ : 0)) &&
      !PGQUORUM_ROUTER_BUG(kSessionChangeIgnored);
  for (const Message& reply : *missing) {
    outcome.replies += reply.bytes;
  }
  return outcome;
}

}  // namespace pgquorum::router
