#include "monitoring/alerts/rule.h"

#include <array>

#include "base/bytes.h"
#include "base/text.h"
#include "monitoring/alerts/channel.h"
#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr uint8_t kRuleFormat = 1;
constexpr uint8_t kSilenceFormat = 1;
constexpr std::array kSeverityNames = {"info", "warning", "high", "critical"};

}  // namespace

const char* ToString(Severity severity) {
  return kSeverityNames.at(static_cast<std::size_t>(severity));
}

Result<Severity> ParseSeverity(std::string_view text) {
  for (std::size_t i = 0; i < kSeverityNames.size(); ++i) {
    if (AsciiLower(text) == kSeverityNames.at(i)) {
      return static_cast<Severity>(i);
    }
  }
  return Status::Error("22023", "invalid severity \"" + Printable(text, kMaxNameBytes) + "\"")
      .WithHint("Use info, warning, high or critical.");
}

Result<std::string> ParseRuleName(std::string_view text) {
  if (text.size() > kMaxNameBytes || !IsWord(text, "_-")) {
    return Status::Error("42602", "invalid alert name \"" + Printable(text, kMaxNameBytes) + "\"")
        .WithHint("A name has 1 to 63 letters, digits, \"_\" and \"-\".");
  }
  return AsciiLower(text);
}

Status CheckMessage(const std::string& argument, std::string_view text) {
  if (text.size() > kMaxMessageBytes) {
    return Status::Error("22001", argument + " is too long")
        .WithDetail("It has at most " + std::to_string(kMaxMessageBytes) + " bytes.");
  }
  return Status::Ok();
}

Severity DefaultSeverity(const Condition& condition) {
  for (const char* grave : {"cluster.has_quorum = false", "NOT cluster.has_quorum",
                            "cluster.has_primary = false", "NOT cluster.has_primary",
                            "node.status = 'failed'", "failover.failed", "node.fence_failed"}) {
    if (condition.text().find(grave) != std::string::npos) {
      return Severity::kCritical;
    }
  }
  return Severity::kWarning;
}

std::string Encode(const Rule& rule) {
  ByteWriter out;
  out.U8(kRuleFormat);
  out.Bytes(rule.condition.text());
  out.U8(static_cast<uint8_t>(rule.severity));
  out.I64(rule.pending_for_ms);
  out.I64(rule.resolve_after_ms);
  out.Bytes(rule.message);
  out.U32(static_cast<uint32_t>(rule.targets.size()));
  for (const std::string& target : rule.targets) {
    out.Bytes(target);
  }
  if (rule.repeat_interval_ms != 0) {
    out.I64(rule.repeat_interval_ms);  // release 0.2.0 ignores it
  }
  return std::move(out).Take();
}

std::optional<Rule> DecodeRule(std::string name, std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t format = in.U8();
  Result<Condition> condition = Condition::Parse(in.Bytes(Condition::kMaxTextBytes));
  if (format != kRuleFormat || !condition.ok()) {
    return std::nullopt;
  }
  Rule rule{std::move(name), std::move(condition).value()};
  rule.severity = static_cast<Severity>(in.U8());
  rule.pending_for_ms = in.I64();
  rule.resolve_after_ms = in.I64();
  rule.message = in.Bytes(kMaxMessageBytes);
  rule.targets.resize(in.Count(kMaxTargets, 4));
  for (std::string& target : rule.targets) {
    target = in.Bytes(kMaxTargetBytes);
  }
  rule.repeat_interval_ms = in.remaining() > 0 ? in.I64() : 0;
  const bool valid = in.ok() && rule.severity <= Severity::kCritical;
  return valid ? std::optional(std::move(rule)) : std::nullopt;
}

bool Silence::Covers(std::string_view alert_rule, std::string_view alert_subject,
                     int64_t unix_us) const {
  return unix_us < until_us && (rule.empty() || rule == alert_rule) &&
         (subject.empty() || subject == alert_subject);
}

std::string Encode(const Silence& silence) {
  ByteWriter out;
  out.U8(kSilenceFormat);
  out.I64(silence.until_us);
  for (const std::string* text :
       {&silence.rule, &silence.subject, &silence.reason, &silence.user}) {
    out.Bytes(*text);
  }
  return std::move(out).Take();
}

std::optional<Silence> DecodeSilence(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t format = in.U8();
  Silence silence;
  silence.until_us = in.I64();
  for (std::string* text : {&silence.rule, &silence.subject, &silence.reason, &silence.user}) {
    *text = in.Bytes(kMaxMessageBytes);
  }
  return format == kSilenceFormat && in.ok() ? std::optional(std::move(silence)) : std::nullopt;
}

}  // namespace pgquorum::alerts
