// What this module does when a session's transaction ends.
#pragma once

#include "pgcommon/site_transactions.h"

namespace pgquorum::replication::server {

// Before a transaction begins anything that the functions below must end. May be called again.
void FollowTransactions();

// In the order in which they are called.
void DistributeAdditions(XactEvent event);
void CloseSequences(XactEvent event);
void EndTransactionOfBranches(XactEvent event);
void EndReplicatedWrite(XactEvent event);
void CloseSiteLinks(XactEvent event);

void EndSubtransactionOfBranches(SubXactEvent event);

}  // namespace pgquorum::replication::server
