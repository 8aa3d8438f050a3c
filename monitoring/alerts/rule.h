// What administrators define: rules and silences.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "monitoring/alerts/condition.h"

namespace pgquorum::alerts {

inline constexpr std::size_t kMaxRules = 64;
inline constexpr std::size_t kMaxSilences = 64;
inline constexpr std::size_t kMaxNameBytes = 63;
inline constexpr std::size_t kMaxMessageBytes = 200;

enum class Severity : uint8_t { kInfo, kWarning, kHigh, kCritical };
const char* ToString(Severity severity);
Result<Severity> ParseSeverity(std::string_view text);

// Returns the name in lower case.
Result<std::string> ParseRuleName(std::string_view text);
// For free text: at most kMaxMessageBytes.
Status CheckMessage(const std::string& argument, std::string_view text);

struct Rule {
  std::string name;
  Condition condition;
  std::vector<std::string> targets = {};
  Severity severity = Severity::kWarning;
  int64_t pending_for_ms = 0;    // the condition holds this long before the alert fires
  int64_t resolve_after_ms = 0;  // and is false this long before the alert is resolved
  std::string message = {};
  int64_t repeat_interval_ms = 0;  // between the notifications of a firing alert; 0: only one
};

// Critical for the loss of the quorum, of the primary or of a node, and for a failed failover or
// fence; otherwise warning.
Severity DefaultSeverity(const Condition& condition);

std::string Encode(const Rule& rule);
// Nothing also for a rule with a subject of a newer version.
std::optional<Rule> DecodeRule(std::string name, std::string_view bytes);

// Holds back the notifications of firing alerts.
struct Silence {
  std::string rule;     // empty: every rule
  std::string subject;  // empty: every subject
  int64_t until_us = 0;
  std::string reason = {};
  std::string user = {};

  std::string Key() const { return rule + "/" + subject; }
  bool Covers(std::string_view alert_rule, std::string_view alert_subject, int64_t unix_us) const;
};

std::string Encode(const Silence& silence);
std::optional<Silence> DecodeSilence(std::string_view bytes);

}  // namespace pgquorum::alerts

#include "base/pure.h"
