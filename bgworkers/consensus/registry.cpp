#include "bgworkers/consensus/registry.h"

#include <charconv>

#include "cluster/policy/health_policy.h"

namespace pgquorum::consensus {

failover::TimeNs NodeState::Now() const {
  const failover::PeerView* own = FindPeer(self);
  return own == nullptr ? 0 : own->received_at;
}

const failover::PeerView* NodeState::FindPeer(failover::NodeId node) const {
  const auto found = peers.find(node);
  return found == peers.end() ? nullptr : &found->second;
}

const failover::NodeReport* NodeState::FreshReport(failover::NodeId node) const {
  const failover::PeerView* peer = FindPeer(node);
  const bool fresh = peer != nullptr && peer->report && peer->reset_at == 0 &&
                     peer->Age(Now()) <= kStaleHeartbeats * cluster.settings().heartbeat_interval;
  return fresh ? &*peer->report : nullptr;
}

FunctionCall::FunctionCall(std::string_view user, std::string_view encoded_arguments)
    : user_(user) {
  shared::RowReader reader(encoded_arguments);
  shared::Cell name;
  while (reader.Next(name)) {
    for (shared::Cell value; reader.Next(value);) {
      if (!value.null) {
        arguments_.emplace(name.text, value.text);
      }
    }
  }
}

std::optional<std::string> FunctionCall::Text(const std::string& name) const {
  const auto found = arguments_.find(name);
  return found == arguments_.end() ? std::nullopt : std::optional(found->second);
}

std::optional<bool> FunctionCall::Bool(const std::string& name) const {
  const std::optional<std::string> text = Text(name);
  return text ? std::optional(*text == "t") : std::nullopt;
}

std::optional<int64_t> FunctionCall::Integer(const std::string& name) const {
  const std::string text = Text(name).value_or("");
  const char* last = text.data() + text.size();
  int64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), last, value);
  return error == std::errc() && end == last ? std::optional(value) : std::nullopt;
}

}  // namespace pgquorum::consensus
