// Admission, the write gate and the guards of a member.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::member {

hooks::Handlers MemberHandlers(bool member);

// What single-user mode and pg_upgrade need too.
hooks::Handlers RecoveryHandlers();

}  // namespace pgquorum::member
