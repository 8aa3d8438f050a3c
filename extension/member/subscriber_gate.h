// Wraps the functions of libpqwalreceiver on a member.
#pragma once

namespace pgquorum::member {

void InstallSubscriberGate();

}  // namespace pgquorum::member
