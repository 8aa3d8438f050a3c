// Admission, the write gate and the guards of a member.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers MemberHandlers(bool member);

// What single-user mode and pg_upgrade need too.
Handlers RecoveryHandlers();

}  // namespace pgquorum::hooks
