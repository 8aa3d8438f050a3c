// Referential actions for rows that were written while another site changed or deleted their
// parents. Only a site that had the row before that change knows what became of the parent
// (changed_parents.h). So the site that wrote the row carries out the action, in a transaction that
// is replicated like a user's. For apply workers, outside of transactions; both functions raise.
#pragma once

namespace pgquorum::replication::server {

// A later write of the row may be on its way, and the action must not replace it. So each worker
// confirms that it has applied all that its peer had committed when the action was found.
void ConfirmPeerIsApplied();

// One worker of the database goes through the displaced and adjusted rows, a part at each call.
void RunLateActions();

}  // namespace pgquorum::replication::server
