#include "bgworkers/consensus/audit.h"

#include "pgcommon/pg.h"

#include <algorithm>
#include <span>
#include <utility>

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"
#include "pgcommon/compat.h"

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

std::string ArgumentsOf(const shared::RequestArguments& request,
                        const audit::PlainParameters& plain) {
  const FunctionCall call = CallOf(request);
  if (IsReport(request)) {
    return call.Text("arguments").value_or("");
  }
  audit::Arguments arguments;
  if (request.accept_loss != 0) {
    arguments.emplace_back("accept_loss", "t");
  }
  for (const auto& [name, value] : call.arguments()) {
    if (name != "timeout" && name != "dry_run") {
      arguments.emplace_back(name, value);
    }
  }
  return audit::ArgumentsText(ActionOf(request), arguments, plain);
}

// pgquorum_internal.audit() changes nothing else.
Result<CommandPlan> NoteSqlCommand(const FunctionCall& call, const NodeState& /*state*/) {
  CommandPlan plan;
  plan.change.object = call.Text("object").value_or("");
  return plan;
}

const RegisteredCommand kAuditCommand("audit", NoteSqlCommand);

}  // namespace

audit::PlainParameters PlainParametersOfServer() {
  audit::PlainParameters plain;
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (config_generic* setting : std::span(settings, static_cast<std::size_t>(count))) {
    if (setting->vartype != PGC_STRING) {
      std::string name = setting->name;
      std::ranges::transform(name, name.begin(), pg_ascii_tolower);
      plain.insert(std::move(name));
    }
  }
  return plain;
}

failover::AuditEvent AuditEventOf(const shared::RequestArguments& request,
                                  const failover::Change& change) {
  failover::AuditEvent event;
  event.time_us = UnixMicroseconds();
  event.user = request.user.view();
  event.client = request.client.view();
  event.action = ActionOf(request);
  const audit::PlainParameters plain = PlainParametersOfServer();
  event.arguments = ArgumentsOf(request, plain);
  event.change = change;
  audit::HideSecrets(event, plain);
  return event;
}

void LogRequest(const shared::RequestArguments& request) {
  const failover::AuditEvent event = AuditEventOf(request, {});
  ereport(LOG,
          (errmsg("pgquorum: \"%s\" at %s asks for %s(%s)", request.user.data,
                  request.client.empty() ? "[local]" : request.client.data, event.action.c_str(),
                  request.node.empty() ? event.arguments.c_str() : request.node.data)));
}

}  // namespace pgquorum::consensus
