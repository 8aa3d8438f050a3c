// Whether a request whose backend was lost has committed.
#pragma once

#include <cstdint>
#include <string>

#include "router/control.h"
#include "router/wire.h"

namespace pgquorum::router {

enum class Verdict : uint8_t { kUnknown, kNotCommitted, kCommitted };

struct Outcome {
  Verdict verdict = Verdict::kUnknown;
  std::string replies =
      {};  // of kCommitted: what the router has not received, without ReadyForQuery
  bool session_changed = false;
  WalPosition position = {};
  std::string detail = {};  // of kUnknown
  bool replayable = false;
};

struct Unanswered {
  uint32_t hidden_before = 0;  // requests of the router's own, ahead of the client's
  uint32_t requests = 0;       // the client's, a last one without Sync included
  std::string messages = {};   // the types of those of the client's first request
};

class CommitTracker {
 public:
  // True: the message is consumed.
  bool Observe(const Message& /*message*/) { return false; }
  void NoteRequest(const NodeStatus& /*heartbeat*/) {}
};

}  // namespace pgquorum::router

#include "base/pure.h"
