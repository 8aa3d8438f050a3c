#include "cluster/policy/config_drift.h"

#include <algorithm>
#include <set>

#include "base/bytes.h"
#include "cluster/policy/parameter_policy.h"

#include "base/pure.h"

namespace pgquorum::drift {
namespace {

constexpr uint8_t kNodeConfigVersion = 1;
constexpr std::size_t kMaxEntries = 100'000;
constexpr std::size_t kMaxEntryBytes = std::size_t{1} << 20;

// system.set_parameter() refuses these, but the nodes should agree on them.
constexpr std::string_view kAlsoCompared[] = {"default_transaction_read_only",
                                              "fsync",
                                              "full_page_writes",
                                              "local_preload_libraries",
                                              "restart_after_crash",
                                              "search_path",
                                              "session_preload_libraries",
                                              "shared_preload_libraries",
                                              "ssl",
                                              "wal_log_hints"};
constexpr std::string_view kNamesOfNode[] = {"cluster_name", "event_source", "log_filename",
                                             "syslog_ident"};
constexpr std::string_view kPlaceSuffixes[] = {"_dir",  "_directory", "_file", "_path",
                                               "_port", ".host",      ".port"};
constexpr std::string_view kSecretWords[] = {"command", "conninfo", "credential", "dsn", "key",
                                             "passw",   "secret",   "token",      "uri", "url"};

void WriteValue(ByteWriter& out, const Value& value) {
  out.Bytes(value.shown);
  out.Bytes(value.digest);
}

Value ReadValue(ByteReader& in) {
  Value value;
  value.shown = in.Bytes(kMaxEntryBytes);
  value.digest = in.Bytes(kMaxEntryBytes);
  return value;
}

using Sides = std::map<std::string, std::vector<Value>>;  // by node

// Nothing if all sides agree.
void AddDifference(const Difference& common, const Sides& sides, std::vector<Difference>& out) {
  std::map<std::vector<Value>, int> variants;
  for (const auto& [node, values] : sides) {
    variants.emplace(values, static_cast<int>(variants.size()) + 1);
  }
  if (variants.size() < 2) {
    return;
  }
  for (const auto& [node, values] : sides) {
    Difference& side = out.emplace_back(common);
    side.node = node;
    side.variant = variants[values];
    for (const Value& value : values) {
      side.value = side.value ? std::move(*side.value) + "\n" + value.shown : value.shown;
    }
  }
}

void CompareParameter(const std::string& name, const std::map<std::string, NodeConfig>& nodes,
                      std::vector<Difference>& out) {
  Difference common{"parameter", name, "", 0, std::nullopt, Reader::kMonitor};
  Sides sides;
  bool chosen = false;
  for (const auto& [node, config] : nodes) {
    std::vector<Value>& side = sides[node];
    const auto found = config.parameters.find(name);
    if (found == config.parameters.end()) {
      continue;
    }
    if (found->second.managed) {
      return;
    }
    side.push_back(found->second.value);
    chosen = chosen || !found->second.is_default;
    common.reader = found->second.restricted ? Reader::kAllSettings : common.reader;
  }
  // Defaults follow from the machine, from other parameters, or from a library that one node loads.
  if (chosen) {
    AddDifference(common, sides, out);
  }
}

// The first rule that matches decides, so the order counts. What all files begin and end with is
// left out.
void CompareRules(const char* file, Sides sides, std::vector<Difference>& out) {
  const std::vector<Value> first = sides.begin()->second;
  auto head = std::ssize(first);
  for (const auto& [node, rules] : sides) {
    head = std::min(head, std::ranges::mismatch(first, rules).in1 - first.begin());
  }
  auto tail = std::ssize(first);
  for (const auto& [node, rules] : sides) {
    const auto differs =
        std::mismatch(first.rbegin(), first.rend() - head, rules.rbegin(), rules.rend() - head);
    tail = std::min(tail, differs.first - first.rbegin());
  }
  for (auto& [node, rules] : sides) {
    rules = std::vector<Value>(rules.begin() + head, rules.end() - tail);
  }
  AddDifference({file, "rule " + std::to_string(head + 1), "", 0, std::nullopt, Reader::kSuperuser},
                sides, out);
}

}  // namespace

std::string Encode(const NodeConfig& config) {
  ByteWriter out;
  out.U8(kNodeConfigVersion);
  out.U32(static_cast<uint32_t>(config.parameters.size()));
  for (const auto& [name, parameter] : config.parameters) {
    out.Bytes(name);
    WriteValue(out, parameter.value);
    out.Bool(parameter.is_default);
    out.Bool(parameter.managed);
    out.Bool(parameter.restricted);
  }
  for (const std::vector<Value>* rules : {&config.hba, &config.ident}) {
    out.U32(static_cast<uint32_t>(rules->size()));
    for (const Value& rule : *rules) {
      WriteValue(out, rule);
    }
  }
  return std::move(out).Take();
}

std::optional<NodeConfig> DecodeNodeConfig(std::string_view bytes) {
  ByteReader in(bytes);
  if (in.U8() != kNodeConfigVersion) {
    return std::nullopt;
  }
  NodeConfig config;
  for (std::size_t left = in.Count(kMaxEntries, 1); left > 0; --left) {
    Parameter& parameter = config.parameters[std::string(in.Bytes(kMaxEntryBytes))];
    parameter.value = ReadValue(in);
    parameter.is_default = in.Bool();
    parameter.managed = in.Bool();
    parameter.restricted = in.Bool();
  }
  for (std::vector<Value>* rules : {&config.hba, &config.ident}) {
    for (std::size_t left = in.Count(kMaxEntries, 1); left > 0; --left) {
      rules->push_back(ReadValue(in));
    }
  }
  return in.ok() ? std::optional(std::move(config)) : std::nullopt;
}

bool IsCompared(std::string_view parameter) {
  if (std::ranges::count(kAlsoCompared, parameter) != 0) {
    return true;
  }
  return parameters::CheckClusterWide(parameter).ok() &&
         std::ranges::count(kNamesOfNode, parameter) == 0 &&
         std::ranges::none_of(kPlaceSuffixes, [parameter](std::string_view suffix) {
           return parameter.ends_with(suffix);
         });
}

bool MayHoldSecret(std::string_view parameter, std::string_view value) {
  if (value.find("://") != std::string_view::npos ||
      value.find("password") != std::string_view::npos) {
    return true;
  }
  return std::ranges::any_of(kSecretWords, [parameter](std::string_view word) {
    return parameter.find(word) != std::string_view::npos;
  });
}

std::vector<Difference> Compare(const std::map<std::string, NodeConfig>& nodes) {
  std::vector<Difference> differences;
  if (nodes.empty()) {
    return differences;
  }
  Sides hba;
  Sides ident;
  std::set<std::string> names;
  for (const auto& [node, config] : nodes) {
    hba[node] = config.hba;
    ident[node] = config.ident;
    std::ranges::sort(ident[node]);  // any line of a map may match
    for (const auto& [name, parameter] : config.parameters) {
      names.insert(name);
    }
  }
  CompareRules("pg_hba.conf", std::move(hba), differences);
  CompareRules("pg_ident.conf", std::move(ident), differences);
  for (const std::string& name : names) {
    CompareParameter(name, nodes, differences);
  }
  return differences;
}

}  // namespace pgquorum::drift
