// Dispatcher of the transaction callbacks.
#include "extension/hooks/hooks.h"

namespace pgquorum::hooks {

namespace {

void OnTransaction(XactEvent event, void*) {
  if (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE) {
    pg::Entry([event] {
      Commit commit = {.prepares = event == XACT_EVENT_PRE_PREPARE};
      CallHandlers<&Handlers::check_commit>(commit);
      CallHandlers<&Handlers::prepare_commit>(commit);
      CallHandlers<&Handlers::decide_commit>(commit);
    });
  } else if (event != XACT_EVENT_PARALLEL_PRE_COMMIT) {
    Notify<&Handlers::end_transaction>(event);
  }
}

void OnSubtransaction(SubXactEvent event, SubTransactionId, SubTransactionId, void*) {
  Notify<&Handlers::subtransaction>(event);
}

}  // namespace

void InstallTransaction() {
  if (BecomesHandled<&Handlers::check_commit, &Handlers::prepare_commit, &Handlers::decide_commit,
                     &Handlers::end_transaction>()) {
    RegisterXactCallback(OnTransaction, nullptr);
  }
  if (BecomesHandled<&Handlers::subtransaction>()) {
    RegisterSubXactCallback(OnSubtransaction, nullptr);
  }
}

}  // namespace pgquorum::hooks
