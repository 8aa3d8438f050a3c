// system.pause_failover(): turns automatic failover off.
#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> PauseFailover(const FunctionCall& /*call*/, const NodeState& /*state*/) {
  return CommandPlan{failover::SetSetting{"pgquorum.automatic_failover", "off"}};
}

const RegisteredCommand kPauseFailover("pause_failover", PauseFailover);

}  // namespace
}  // namespace pgquorum::consensus
