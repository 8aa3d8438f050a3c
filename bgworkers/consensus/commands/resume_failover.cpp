// system.resume_failover(): turns automatic failover on.
#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> ResumeFailover(const FunctionCall& /*call*/, const NodeState& /*state*/) {
  return CommandPlan{failover::SetSetting{"pgquorum.automatic_failover", "on"}};
}

const RegisteredCommand kResumeFailover("resume_failover", ResumeFailover);

}  // namespace
}  // namespace pgquorum::consensus
