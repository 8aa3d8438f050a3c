// Entries of the audit log.
#pragma once

#include <cstdint>
#include <string>

namespace pgquorum::failover {

// For people. Never holds a secret.
struct Change {
  std::string object;  // the node, setting or rule that is changed
  std::string old_value;
  std::string new_value;
  bool operator==(const Change&) const = default;
};

struct AuditEvent {
  uint64_t index = 0;  // of the Raft entry; set when it is applied
  int64_t time_us = 0;
  std::string user;    // empty: the cluster itself
  std::string client;  // address of the session
  std::string node;    // that took the request
  std::string action;
  std::string arguments;
  Change change;  // if it has no object, the state machine describes the command
  bool operator==(const AuditEvent&) const = default;
};

// Cuts every text to the length that the audit log keeps, between UTF-8 characters.
void Shorten(AuditEvent& event);

}  // namespace pgquorum::failover

#include "base/pure.h"
