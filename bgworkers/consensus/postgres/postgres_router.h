// The server's side of its routers, for the consensus worker.
#pragma once

#include <string>
#include <vector>

#include "pgcommon/shared_state.h"

namespace pgquorum::consensus {

// `olap_cost_threshold`: 0 if no plan is too costly for this node.
void PublishToRouters(const std::string& topology, double olap_cost_threshold, bool spreads_writes);
// The members' health, as last published. Empty until then.
std::vector<shared::MemberView> PublishedMembers();

// While paused, the routers give their backends up and get no new ones.
void PauseRouters(bool paused);
bool AnyRouterConnected();
bool OwnRouterConnected();
// Without those that wait for a command: a switchover does not wait for its caller.
bool AnyPooledBackend();
// Stops notifications, if a router listens, or allows them again. True: no router lacks any.
bool SealNotifications(bool sealed);

// The program and its arguments (router/program/options.h).
std::vector<std::string> RouterCommandLine();

}  // namespace pgquorum::consensus
