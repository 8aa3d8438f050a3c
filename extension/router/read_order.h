// A routed client never reads older data than it has seen, and vacuum keeps what it reads.
#pragma once

#include <cstdint>

#include "router/session_control.h"

namespace pgquorum::router::server {

SeenCommits VisibleCommits();

// Returns when the commits that the client may know are visible here. False: this standby is too
// far behind, or the request is being cancelled.
bool AwaitKnownCommits(const ClientSwitch& client);

// In a control session, outside a transaction: NodeStatus::horizon of a standby, and its hold on
// the primary, which 0 ends.
uint32_t HorizonOfReaders();
void HoldHorizon(uint32_t xid);

}  // namespace pgquorum::router::server
