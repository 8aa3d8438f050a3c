// Whether other machines can reach this one at a node's addresses.
#pragma once

#include <optional>
#include <string>

#include "base/status.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

// Fails if the host of `--listen` or `--raft` is a name, other than localhost, that stands only for
// loopback addresses on this machine. Debian's installer maps a machine's own name to 127.0.1.1.
Status CheckNotLoopback(const identity::NodeIdentity& node);

// Prints the failure of CheckNotLoopback() as a warning.
void WarnOfLoopback(const identity::NodeIdentity& node);

// False also if its host is unknown.
bool IsOnAnotherMachine(const identity::Endpoint& endpoint);

// An errno of ProbeListenAddress() for the first address of the host; nullopt if that is unknown.
std::optional<int> ProbeEndpoint(const identity::Endpoint& endpoint);

// Empty unless a program listens there. The node's own consensus worker must not be running.
std::string TakenRaftPort(const identity::NodeIdentity& node);

}  // namespace pgquorum::cli
