// The standby limits (cluster/policy/standby_limits.h) of this server.
#pragma once

#include "cluster/policy/standby_limits.h"

struct ControlFileData;

namespace pgquorum::pg {

parameters::Limits LimitsInForce();
parameters::Limits LimitsOf(const ControlFileData& control);
void SetLimits(ControlFileData& control, const parameters::Limits& limits);

}  // namespace pgquorum::pg
