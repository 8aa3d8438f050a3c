#include "bgworkers/consensus/audit.h"

#include "pgcommon/pg.h"

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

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
      return std::string(request.function.view());
  }
}

// A URL may hold a password, or be one.
bool IsSecret(const std::string& argument) {
  return argument == "secret" || argument == "password" || argument == "url" || argument == "proxy";
}

std::string ArgumentsOf(const shared::RequestArguments& request) {
  std::string text = request.accept_loss != 0 ? "accept_loss=t" : "";
  const FunctionCall call = CallOf(request);
  for (const auto& [name, value] : call.arguments()) {
    if (name != "timeout" && name != "dry_run") {
      text.append(text.empty() ? "" : ", ").append(name).append("=");
      text.append(IsSecret(name) ? "(hidden)" : value);
    }
  }
  return text;
}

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
