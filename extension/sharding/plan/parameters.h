// Replaces the values in what is shipped by parameters, which the coordinator computes.
#pragma once

#include "extension/sharding/plan/shipping.h"

namespace pgquorum::sharding {

// A copy of a Query, an expression or a scan's list of conditions, for printing.
// The values are added to `shipment`.
Node* Parameterize(void* node, Shipment& shipment);

}  // namespace pgquorum::sharding
