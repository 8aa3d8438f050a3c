// How the configurations of the data nodes differ (docs/operate/configuration-drift.md).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::drift {

// A secret never leaves its node: it has asterisks in `shown`, and is compared by its digest.
struct Value {
  std::string shown;
  std::string digest;
  auto operator<=>(const Value&) const = default;  // NOLINT(modernize-use-nullptr)
};

// Who may read a value. Each includes the ones before it.
enum class Reader : uint8_t { kMonitor, kAllSettings, kSuperuser };

struct Parameter {
  Value value;
  bool is_default = false;
  bool managed = false;     // by pgquorum, for this node's role
  bool restricted = false;  // needs pg_read_all_settings
  bool operator==(const Parameter&) const = default;
};

struct NodeConfig {
  std::map<std::string, Parameter> parameters;
  // The rules without pgquorum's own.
  std::vector<Value> hba;
  std::vector<Value> ident;
  bool operator==(const NodeConfig&) const = default;
};

// The decoder ignores what a later version appends.
std::string Encode(const NodeConfig& config);
std::optional<NodeConfig> DecodeNodeConfig(std::string_view bytes);

// Both take a name in lower case. False for what rightly differs: addresses, paths, and roles.
bool IsCompared(std::string_view parameter);
bool MayHoldSecret(std::string_view parameter, std::string_view value);

// One node's side of a difference.
struct Difference {
  std::string kind;  // "parameter", "pg_hba.conf" or "pg_ident.conf"
  std::string name;  // of the parameter, or "rule N" for the first that differs
  std::string node;
  int variant = 0;                   // from 1; nodes with the same number agree
  std::optional<std::string> value;  // none: the node has no such parameter, or no such rules
  Reader reader = Reader::kMonitor;
};

std::vector<Difference> Compare(const std::map<std::string, NodeConfig>& nodes);

}  // namespace pgquorum::drift

#include "base/pure.h"
