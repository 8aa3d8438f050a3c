#include "bgworkers/replication/transaction_events.h"

#include <utility>

namespace pgquorum::replication::server {
namespace {

// Additions open branches, and branches can raise the write quorum. The write then waits for the
// clock, as late as possible before the commit takes its time.
void OnSiteTransaction(XactEvent event) {
  DistributeAdditions(event);
  CloseSequences(event);
  EndTransactionOfBranches(event);
  EndReplicatedWrite(event);
  CloseSiteLinks(event);
}

}  // namespace

void FollowTransactions() {
  static bool follows = false;
  if (std::exchange(follows, true)) {
    return;
  }
  if (auto* events = static_cast<SiteTransactions*>(*find_rendezvous_variable(kSiteTransactions))) {
    *events = {OnSiteTransaction, EndSubtransactionOfBranches};
    return;
  }
  // Single-user mode, or a server that has preloaded an earlier release.
  RegisterXactCallback([](XactEvent event, void*) { OnSiteTransaction(event); }, nullptr);
  RegisterSubXactCallback([](SubXactEvent event, SubTransactionId, SubTransactionId,
                             void*) { EndSubtransactionOfBranches(event); },
                          nullptr);
}

}  // namespace pgquorum::replication::server
