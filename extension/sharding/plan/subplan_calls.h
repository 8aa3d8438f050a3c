// Which subplans the evaluation of an expression will run, told without running any.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

struct SubplanCall {
  const SubPlan* subplan;
  List* guards;  // it runs if and only if they all hold, tested in this order
};

// A list of SubplanCall. It omits those whose guards are unknown or MayRaise().
List* SubplanCallsOf(Node* expression);

}  // namespace pgquorum::sharding
