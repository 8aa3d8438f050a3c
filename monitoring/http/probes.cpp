#include "monitoring/http/probes.h"

#include <algorithm>
#include <charconv>

#include "base/text.h"

#include "base/pure.h"

namespace pgquorum::http {
namespace {

// Patroni's default for maximum_lag_on_failover, which its /readiness uses.
constexpr uint64_t kDefaultReadinessLag = uint64_t{1} << 20;
constexpr std::string_view kTagPrefix = "tag_";
constexpr char kWorkerSilent[] = "the consensus worker does not answer";

// A number of bytes with an optional unit, as in postgresql.conf.
std::optional<uint64_t> ParseBytes(std::string_view text) {
  constexpr std::pair<std::string_view, double> kUnits[] = {
      {"", 1}, {"B", 1}, {"kB", 0x1p10}, {"MB", 0x1p20}, {"GB", 0x1p30}, {"TB", 0x1p40}};
  double number = 0;
  const auto [end, error] =
      std::from_chars(text.data(), text.data() + text.size(), number, std::chars_format::fixed);
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  for (const auto& [unit, factor] : kUnits) {
    if (error == std::errc() && text == unit && number >= 0 && number * factor <= 0x1p63) {
      return static_cast<uint64_t>(number * factor);
    }
  }
  return std::nullopt;
}

Status InvalidParameter(const std::string& name, std::string hint) {
  return Status::Error("22023", "invalid value for parameter \"" + name + "\"")
      .WithHint(std::move(hint));
}

// What keeps a node out of every pool.
std::string WhyOutOfService(const Node& node) {
  if (node.stopping) {
    return "the server is shutting down";
  }
  if (!node.closed_reason.empty()) {
    return "the node is closed: " + node.closed_reason;
  }
  if (!node.running) {
    return "the server is starting";
  }
  if (!node.standalone && !node.worker_alive) {
    return kWorkerSilent;
  }
  if (node.listener_failed) {
    return "the server does not accept connections";
  }
  if (node.fenced || node.drained) {
    return node.fenced ? "the node is fenced" : "the node is drained";
  }
  if (node.witness) {
    return "";
  }
  if (!node.in_recovery && !node.gate_open) {
    return "the write gate is closed";
  }
  return node.admits_clients ? "" : "the node has not joined the current history of its cluster";
}

std::string WhyNotInRole(const Node& node, bool standby) {
  if (std::string why = WhyOutOfService(node); !why.empty()) {
    return why;
  }
  if (node.witness) {
    return "the node is a witness";
  }
  if (node.in_recovery != standby) {
    return node.in_recovery ? "the node is a standby" : "the node is the primary";
  }
  return "";
}

// Where the primary's WAL ends. A node that is cut off cannot tell, and must not take its last
// figure for it. While the cluster is known to have no working primary, nothing is written.
std::optional<uint64_t> PrimaryLsn(const Node& node) {
  const uint64_t heard = std::max(node.streaming ? node.upstream_lsn : 0, node.flush_lsn);
  if (node.standalone) {
    return node.streaming ? std::optional(heard) : std::nullopt;
  }
  const Member* primary = node.FindMember(node.primary);
  if (primary == nullptr) {
    return node.has_quorum ? std::optional(heard) : std::nullopt;
  }
  return primary->health == Health::kUnknown ? std::nullopt
                                             : std::optional(std::max(heard, primary->flush_lsn));
}

std::string WhyBehind(const Node& node, const Filter& filter) {
  if (filter.must_stream && !node.streaming) {
    return "the node does not stream WAL";
  }
  if (!filter.max_lag_bytes) {
    return "";
  }
  const std::optional<uint64_t> end = PrimaryLsn(node);
  if (!end) {
    return "the lag is unknown: the node does not hear from the primary";
  }
  const uint64_t own = filter.by_received_wal ? node.flush_lsn : node.replay_lsn;
  const uint64_t lag = *end - std::min(*end, own);
  return lag <= *filter.max_lag_bytes ? "" : "the node lags by " + std::to_string(lag) + " bytes";
}

std::string WhyNotReplica(const Node& node, Probe probe, const Filter& filter) {
  if (std::string why = WhyNotInRole(node, true); !why.empty()) {
    return why;
  }
  if (node.refuses_follower_reads) {
    return "read_from_followers is off";
  }
  const Member& self = node.self();
  if (!node.standalone && !self.has_details) {
    return "the tags of the node are not known yet";
  }
  if (const auto tag = self.tags.find("noloadbalance");
      tag != self.tags.end() && tag->second == "true") {
    return "the node has the tag noloadbalance";
  }
  if ((probe == Probe::kSync || probe == Probe::kReadOnlySync) && !self.synchronous) {
    return "the node is an asynchronous standby";
  }
  if (probe == Probe::kAsync && self.synchronous) {
    return "the node is a synchronous standby";
  }
  return WhyBehind(node, filter);
}

std::string WhyNotReady(const Node& node, Filter filter) {
  std::string why = WhyOutOfService(node);
  if (!why.empty() || node.witness || !node.in_recovery) {
    return why;
  }
  filter.must_stream = true;
  filter.max_lag_bytes = filter.max_lag_bytes.value_or(kDefaultReadinessLag);
  return WhyBehind(node, filter);
}

std::string WhyNotStandbyLeader(const Node& node) {
  const Member* leader = node.StandbyLeader();
  if (leader == nullptr) {
    return "no node of this cluster streams from a primary cluster";
  }
  return leader->name == node.name ? WhyNotInRole(node, true)
                                   : "the standby leader is " + leader->name;
}

// `why`, or else the first tag that does not match. Names are stored in lower case.
std::string OrTagMismatch(std::string why, const Node& node, const Filter& filter) {
  const auto& tags = node.self().tags;
  for (const auto& [name, value] : filter.tags) {
    if (const auto tag = tags.find(AsciiLower(name));
        why.empty() && (tag == tags.end() || tag->second != value)) {
      why = "the tag " + name + " does not match";
    }
  }
  return why;
}

}  // namespace

Result<Filter> ParseFilter(const Parameters& parameters) {
  Filter filter;
  for (const auto& [name, value] : parameters) {
    if (name == "lag") {
      filter.max_lag_bytes = ParseBytes(value);
      if (!filter.max_lag_bytes) {
        return InvalidParameter(name, "Give bytes, or a number with the unit kB, MB, GB or TB.");
      }
    } else if (name == "mode") {
      if (value != "apply" && value != "write") {
        return InvalidParameter(name, "The modes are apply and write.");
      }
      filter.by_received_wal = value == "write";
    } else if (name == "replication_state") {
      if (value != "streaming") {
        return InvalidParameter(name, "The only state is streaming.");
      }
      filter.must_stream = true;
    } else if (name.starts_with(kTagPrefix)) {
      filter.tags.emplace(name.substr(kTagPrefix.size()), value);
    }
  }
  return filter;
}

std::string WhyNot(Probe probe, const Node& node, const Filter& filter) {
  switch (probe) {
    case Probe::kPrimary:
      return WhyNotInRole(node, false);
    case Probe::kStandbyLeader:
      return WhyNotStandbyLeader(node);
    case Probe::kReadOnly:
    case Probe::kReadOnlySync:
      return OrTagMismatch(IsPrimary(node) ? "" : WhyNotReplica(node, probe, filter), node, filter);
    case Probe::kReplica:
    case Probe::kSync:
    case Probe::kAsync:
      return OrTagMismatch(WhyNotReplica(node, probe, filter), node, filter);
    case Probe::kHealth:
      return OrTagMismatch(WhyOutOfService(node), node, filter);
    case Probe::kLiveness:
      return node.worker_hangs ? kWorkerSilent : "";
    case Probe::kReadiness:
      return WhyNotReady(node, filter);
    case Probe::kNone:
      break;
  }
  return "";
}

Verdict JudgeNode(const Node& node) {
  if (std::string why = WhyOutOfService(node); !why.empty()) {
    return {node.fenced ? "fenced" : node.drained ? "drained" : "unhealthy", std::move(why)};
  }
  if (node.self().health != Health::kHealthy) {
    return {"degraded", node.self().reason};
  }
  if (!node.standalone && !node.has_quorum) {
    return {"degraded", "the node does not hear from a majority of the voters"};
  }
  return {"healthy", ""};
}

}  // namespace pgquorum::http
