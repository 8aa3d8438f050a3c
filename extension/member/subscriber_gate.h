// Wraps the functions of libpqwalreceiver on a member.
#pragma once

namespace pgquorum::hooks {

void InstallSubscriberGate();

}  // namespace pgquorum::hooks
