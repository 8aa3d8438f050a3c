// Applying audited commands.
#include "cluster/failover/audit.h"

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/node_role.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr std::size_t kMaxFieldBytes = 512;

void ShortenText(std::string& text) {
  if (text.size() <= kMaxFieldBytes) {
    return;
  }
  std::size_t length = kMaxFieldBytes - 3;
  while (length > 0 && (static_cast<unsigned char>(text[length]) & 0xC0U) == 0x80) {
    --length;
  }
  text.resize(length);
  text += "...";
}

// What a command changes in the state to which it is about to be applied.
struct ChangeDescriber {
  const ClusterState& state;

  MemberInfo InfoOf(NodeId node) const {
    const Member* member = state.FindMember(node);
    return member == nullptr ? MemberInfo() : member->info;
  }

  Change operator()(const SetSetting& c) const {
    const auto old = state.setting_values().find(c.key);
    const std::string before = old == state.setting_values().end() ? "" : old->second;
    return {c.key, Settings::Shown(c.key, before), Settings::Shown(c.key, c.value)};
  }
  Change operator()(const AddMember& c) const {
    return {c.info.name, "", ToString(RoleOf(c.info))};
  }
  Change operator()(const SetMemberState& c) const {
    return {state.NameOf(c.node), ToString(RoleOf(InfoOf(c.node))), ""};
  }
  Change operator()(const UpdateMember& c) const {
    return {c.info.name, "priority " + std::to_string(InfoOf(c.node).priority),
            "priority " + std::to_string(c.info.priority)};
  }
  Change operator()(const RequestFailover& c) const {
    return {"primary", state.NameOf(state.appointment().node),
            c.target ? state.NameOf(c.target) : ""};
  }
  Change operator()(const auto& /*other*/) const { return {}; }
};

}  // namespace

void Shorten(AuditEvent& event) {
  for (std::string* text :
       {&event.user, &event.client, &event.action, &event.arguments, &event.change.object,
        &event.change.old_value, &event.change.new_value}) {
    ShortenText(*text);
  }
}

ApplyResult ClusterState::Do(const Audited& c) {
  ApplyResult result;
  AuditEvent event = c.event;
  event.index = applied_index_;
  if (!c.command.empty()) {
    const Result<Command> command = DecodeCommand(c.command);
    if (!command.ok()) {
      return {command.status(), NodeId(), Timeline()};
    }
    if (event.change.object.empty()) {
      event.change = std::visit(ChangeDescriber{*this}, command.value());
    }
    result = std::visit([this](const auto& inner) { return Do(inner); }, command.value());
  }
  if (result.status.ok()) {
    audit_log_.push_back(std::move(event));
    if (audit_log_.size() > kMaxAuditEvents) {
      audit_log_.pop_front();
    }
  }
  return result;
}

}  // namespace pgquorum::failover
