// Transactions at other sites that end as this one does (site_branches.cpp).
#pragma once

namespace pgquorum::replication::server {

// Whether this transaction has, so that its rows go through its branches instead of the stream.
bool HasChangedSchema();

// Runs a query in all branches of this transaction. Raises what one of them raises.
void RunInBranches(const char* statement);

}  // namespace pgquorum::replication::server
