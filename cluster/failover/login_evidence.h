// What the members' logins to each other say about a node (docs/operate/failover.md, "Failure
// detection"). Only recent reports count, and only attempts at the node's present start.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

// A member that tries to log in to the others.
bool MakesLogins(const ClusterState& cluster, const Member& member);

// A failure that the server or its network is to blame for, and not its load.
bool IsFailure(LoginOutcome outcome);

struct Attempt {
  const Member* by = nullptr;
  const Login* login = nullptr;
};
// The last attempt of each other member.
std::vector<Attempt> AttemptsAt(const CoordinatorInputs& in, NodeId node);

// A majority of the voting members, and so more than one, fails to log in to the settled primary.
// `lasting`: each of them has failed health_check_failures times in a row.
bool MajorityLockedOut(const CoordinatorInputs& in, bool lasting);

// `member` cannot log in to `node` as a standby.
bool LockedOut(const CoordinatorInputs& in, NodeId member, NodeId node);

enum class LoginNeed : uint8_t {
  kStandbys,    // enough to be followed
  kClientsToo,  // ... and to be of more use than a primary that admits nobody
};

// Why nobody gets in, if every member with data that has tried fails lastingly; else empty.
std::string WhyNoLogin(const CoordinatorInputs& in, NodeId node, LoginNeed need);

// Why the node is of no use as the primary, by its own word or by the others'; empty: nothing.
std::string ObstacleOf(const CoordinatorInputs& in, const NodeReport& report);

// As many members as its commits would need have just logged in. Members of a release that makes
// no logins are taken at their word.
bool LoginProven(const CoordinatorInputs& in, NodeId node, LoginNeed need);

}  // namespace pgquorum::failover

#include "base/pure.h"
