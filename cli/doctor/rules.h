// The production checklist as rules over gathered facts.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "cli/doctor/facts.h"

namespace pgquorum::cli::doctor {

enum class Level {
  kOk,
  kUnchecked,  // a fact is missing, or only a person can tell
  kWarning,    // the cluster works, with less reserve than production needs
  kFailure,    // data or availability is at risk now
};

struct Finding {
  Level level = Level::kOk;
  std::string message;
  std::string advice;  // what to change; empty for kOk
  std::string check;   // the rule's name, which scripts may rely on
};

struct Rule {
  const char* check;
  Finding (*judge)(const Facts&);
};

// A finding for every rule, in the order of the rules.
std::vector<Finding> Examine(const Facts& facts);

// The rules, by the facts that they need.
std::vector<Rule> ClusterRules();
std::vector<Rule> ServerRules();

inline Finding Fine(std::string message) {
  return {Level::kOk, std::move(message), "", ""};
}

inline Finding Found(Level level, std::string message, std::string advice) {
  return {level, std::move(message), std::move(advice), ""};
}

inline Finding Unchecked(const Status& why) {
  return {Level::kUnchecked, why.message(), why.hint(), ""};
}

// Empty if there is no such setting.
inline std::string SettingOf(const Settings& settings, const std::string& name) {
  const auto found = settings.find(name);
  return found == settings.end() ? "" : found->second;
}

// With at most one decimal.
std::string Rounded(double number);

}  // namespace pgquorum::cli::doctor
