// Below a LIMIT or a cursor, a batch may hold rows that the executor will never ask for. Reading
// them must raise no error, take no lock, draw no value, and come to an end.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "nodes/plannodes.h"
}

namespace pgquorum::sharding {

// Whether its value can change within one run of the statement.
bool DependsOnRow(void* expression);
bool HasParameter(void* expression);
// Of a query or expression: whether it may fail for some rows, or is volatile.
bool MayRaise(void* tree);
// Whether it depends on a row, and may fail other than by a result out of its type's range.
bool MayRejectRow(void* tree);
// Of one node, apart from its arguments.
bool NodeMayRaise(Node* node, int depth);
// Whether nobody can tell that more of its rows are read. `anew`: or that it runs more often.
bool AllowsSurplusRows(Plan* plan, bool anew);
// The same for further runs of a Distributed Scan at the groups alone.
bool AllowsSurplusRuns(Plan* scan);

}  // namespace pgquorum::sharding
