// A routed client's id stands for a process id wherever SQL takes or shows one.
#pragma once

#include <cstdint>

#include "router/session_control.h"

namespace pgquorum::router::server {

// The client that this backend serves; 0 in any other session.
uint32_t CurrentClient();

// Gives this backend the client's id and address.
void AssumeIdentity(const ClientSwitch& client);

// A client's last backend on this server, and any other id as it is.
int32_t ProcessOf(int32_t id);

void WrapIdentityFunctions();

}  // namespace pgquorum::router::server
