#include "bgworkers/consensus/audit.h"

#include "pgcommon/pg.h"

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

// It names another command, and has that one's arguments as one text.
bool IsReport(const shared::RequestArguments& request) {
  return request.function.view() == "audit";
}

std::string ActionOf(const shared::RequestArguments& request) {
  switch (request.verb) {
    case shared::Verb::kFailover:
      return "failover";
    case shared::Verb::kForceFailover:
      return "force_failover";
    case shared::Verb::kCreateJoinToken:
      return "create_join_token";
    case shared::Verb::kSetPriority:
      return "set_priority";
    case shared::Verb::kRestartNode:
      return "restart_node";
    default:
      return IsReport(request) ? CallOf(request).Text("action").value_or("")
                               : std::string(request.function.view());
  }
}

// A URL may hold a password, or be one.
bool IsSecret(const std::string& argument) {
  return argument == "secret" || argument == "password" || argument == "url" || argument == "proxy";
}

std::string ArgumentsOf(const shared::RequestArguments& request) {
  std::string text = request.accept_loss != 0 ? "accept_loss=t" : "";
  const FunctionCall call = CallOf(request);
  if (IsReport(request)) {
    return call.Text("arguments").value_or("");
  }
  for (const auto& [name, value] : call.arguments()) {
    if (name != "timeout" && name != "dry_run") {
      text.append(text.empty() ? "" : ", ").append(name).append("=");
      text.append(IsSecret(name) ? "(hidden)" : value);
    }
  }
  return text;
}

// pgquorum_internal.audit() changes nothing else.
Result<CommandPlan> NoteSqlCommand(const FunctionCall& call, const NodeState& /*state*/) {
  CommandPlan plan;
  plan.change.object = call.Text("object").value_or("");
  return plan;
}

const RegisteredCommand kAuditCommand("audit", NoteSqlCommand);

}  // namespace

failover::AuditEvent AuditEventOf(const shared::RequestArguments& request,
                                  const failover::Change& change) {
  failover::AuditEvent event;
  event.time_us = UnixMicroseconds();
  event.user = request.user.view();
  event.client = request.client.view();
  event.action = ActionOf(request);
  event.arguments = ArgumentsOf(request);
  event.change = change;
  return event;
}

void LogRequest(const shared::RequestArguments& request) {
  ereport(LOG, (errmsg("pgquorum: \"%s\" at %s asks for %s(%s)", request.user.data,
                       request.client.empty() ? "[local]" : request.client.data,
                       ActionOf(request).c_str(),
                       request.node.empty() ? ArgumentsOf(request).c_str() : request.node.data)));
}

}  // namespace pgquorum::consensus
