// Dispatcher of the transaction callbacks.
//
// Order at pre-commit: fence (commit_gate), then capture (multi-master), then the commit of fusion
// transactions: nothing is captured or made durable for a transaction that may not commit here. At
// commit fusion comes before the fence, which looks at the lease once more before it lets the
// answer go. Shard groups prepare before the fence, and commit after it.
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/standby/standby_writes.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/transam.h"
#include "access/xact.h"
}

#include "extension/member/commit_gate.h"
#include "extension/hooks/hooks.h"
#include "extension/member/query_latency.h"
#include "extension/sharding/preload/bridge.h"
#include "extension/router/pooled_session.h"

namespace pgquorum::hooks {

namespace {

void PassGate(XactEvent event) {
  const bool commits = event == XACT_EVENT_PRE_COMMIT;
  const bool sharded = ShardingModule() != nullptr && ShardingModule()->has_changes();
  router::server::BeforeCommit(TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
                               fusion::server::HasChanges() || sharded);
  fusion::server::RefusePartialCommit();
  if (sharded && fusion::server::HasChanges()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("a transaction cannot change both fusion tables and distributed tables"),
                    errhint("Use two transactions.")));
  }
  const bool decides = ShardingModule() != nullptr && ShardingModule()->prepare(event);
  const bool announced = commits && fusion::server::AnnounceCatalogChange();
  const bool has_id = TransactionIdIsValid(GetTopTransactionIdIfAny());
  const bool fusion = fusion::server::HasChanges();
  // Without an id nothing of it will be seen by anybody, but for rows of fusion tables. Those of a
  // standby instance depend on nothing of this server's WAL.
  if (has_id || (fusion && !fusion::server::IsStandbyTransaction())) {
    commit_gate::BeginCommit(decides || announced || (has_id && fusion));
  }
}

void OnTransaction(XactEvent event, void*) {
  switch (event) {
    case XACT_EVENT_PRE_COMMIT:
    case XACT_EVENT_PRE_PREPARE:
      PassGate(event);
      event == XACT_EVENT_PRE_COMMIT ? fusion::server::BeforeCommit()
                                     : fusion::server::BeforePrepare();
      break;
    case XACT_EVENT_COMMIT:
    case XACT_EVENT_PREPARE:
      fusion::server::AfterCommit();
      commit_gate::EndCommit();
      query_latency::EndTransaction(true);
      break;
    case XACT_EVENT_ABORT:
      fusion::server::AfterAbort();
      commit_gate::AbortCommit();
      router::server::AfterAbort();
      query_latency::EndTransaction(false);
      break;
    // A parallel worker never commits by itself, but it has announced what it reads.
    case XACT_EVENT_PARALLEL_COMMIT:
      fusion::server::AfterCommit();
      break;
    case XACT_EVENT_PARALLEL_ABORT:
      fusion::server::AfterAbort();
      break;
    default:
      break;
  }
  if (ShardingModule() != nullptr) {
    ShardingModule()->on_transaction(event);
  }
}

void OnSubtransaction(SubXactEvent event, SubTransactionId, SubTransactionId, void*) {
  if (event == SUBXACT_EVENT_COMMIT_SUB || event == SUBXACT_EVENT_ABORT_SUB) {
    fusion::server::EndSubtransaction(event == SUBXACT_EVENT_COMMIT_SUB);
  }
  if (ShardingModule() != nullptr) {
    ShardingModule()->on_subtransaction(event);
  }
}

}  // namespace

void InstallTransaction() {
  RegisterXactCallback(OnTransaction, nullptr);
  RegisterSubXactCallback(OnSubtransaction, nullptr);
}

}  // namespace pgquorum::hooks
