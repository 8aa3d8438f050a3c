// Whether a request whose backend was lost has committed (docs/design/0061-commit-outcomes.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "router/outcome_messages.h"
#include "router/wire.h"

namespace pgquorum::router {

enum class Verdict : uint8_t {
  kUnknown,
  kNotCommitted,  // nothing of any unanswered request has committed, or ever will
  kCommitted,     // the only unanswered request has run to its end
};

struct Outcome {
  Verdict verdict = Verdict::kUnknown;
  // Of kCommitted: the messages that the router has not received, without ReadyForQuery.
  std::string replies = {};
  bool session_changed = false;  // of kCommitted: since the backend's last report
  WalPosition position = {};     // of the last commit that was found, also for kUnknown
  std::string detail = {};       // of kUnknown, for the client
  bool replayable = false;       // of kNotCommitted: the backend has not forbidden it
};

// kUnknown. `why` is a sentence.
Outcome Unproven(std::string_view why);

struct Unanswered {
  uint32_t hidden_before = 0;  // requests of the router's own, ahead of the client's
  uint32_t requests = 0;       // the client's, a last one without Sync included
  std::string messages = {};   // the types of those of the client's first request
};

// Counts what one backend has sent, as its markers do.
class CommitTracker {
 public:
  // With every message from the login on. True: the message is consumed.
  bool Observe(const Message& message);
  // Before a request, while none is unanswered. `status`: the last heartbeat of the backend's node.
  void NoteRequest(const NodeStatus& status);

  bool guarded() const { return guard_ == Guard::kOn; }
  // The backend has been told to announce its next escape again.
  void NoteGuardCommand() { guard_ = Guard::kOn; }

  // Empty if no search could prove anything; Judge() then ignores the finding.
  std::optional<OutcomeQuestion> question() const;
  Outcome Judge(const Finding& finding, const Unanswered& unanswered) const;

 private:
  enum class Guard : uint8_t { kOn, kOff, kOnAfterReady };

  void OnReport(std::string_view body);
  Outcome JudgeCommit(const Marker& marker, const Unanswered& unanswered) const;

  std::optional<Marking> marking_;  // its position is before every unanswered request
  Guard guard_ = Guard::kOn;
  bool replayable_ = true;
  uint64_t answered_ = 0;  // ReadyForQuery messages
  // Since the last of them.
  uint64_t replies_ = 0;
  uint32_t sequence_reports_ = 0;  // likewise
  bool last_reply_open_ = false;   // a long row, whose end may be missing
  bool failed_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
