// pgquorum.on_stop. The postmaster runs it as its last act: no worker outlives an immediate
// shutdown or a failed start.
#pragma once

#include <string>

#include "cluster/identity/identity.h"

namespace pgquorum::boot {

// Before ArmDemotion(), so that a restart in place leaves the process before the callback's turn.
void ArmStopCallback(const std::string& state_directory, const identity::NodeIdentity& node);

}  // namespace pgquorum::boot
