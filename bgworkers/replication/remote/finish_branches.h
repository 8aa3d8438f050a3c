// Prepared branches of transactions of other sites (site_branches.cpp) that nobody has ended.
#pragma once

namespace pgquorum::replication::server {

// Ends those whose outcome can be known now. Raises when something failed; to be called again.
void FinishBranches();

}  // namespace pgquorum::replication::server
