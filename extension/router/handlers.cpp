#include "extension/router/proxy_login.h"

#include "extension/router/handlers.h"
#include "extension/router/pooled_session.h"

namespace pgquorum::hooks {

Handlers RouterHandlers(bool member) {
  namespace server = router::server;
  Handlers handlers = {};
  handlers.identify = [](Login& login) {
    login.routed = login.authenticated && server::AcceptProxyLogin(login.port);
  };
  handlers.take_utility = server::BeforeUtility;
  if (!member) {  // which refuses a router's login
    return handlers;
  }
  server::InstallSessionFunctions();
  handlers.report = [](ErrorData* message) { server::OnLogMessage(message); };
  handlers.after_analysis = [](ParseState*, Query* query) { server::AfterAnalysis(query); };
  handlers.before_plan = [](Query*&, const char* text) { server::BeforePlan(text); };
  handlers.before_query = [](const QueryStart& start) {
    server::BeforeQuery(start.query, start.writes);
  };
  handlers.after_utility = server::AfterUtility;
  handlers.access_object = [](ObjectAccessType access, Oid, Oid object, int) {
    if (access == OAT_FUNCTION_EXECUTE) {
      server::BeforeFunction(object);
    }
  };
  handlers.check_commit = [](const Commit&) {
    server::BeforeCommit(TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
                         Any<&Handlers::changes_fusion_tables>() ||
                         Any<&Handlers::changes_distributed_tables>());
  };
  handlers.decide_commit = [](const Commit&) { server::DecideCommit(); };
  handlers.end_transaction = server::EndTransaction;
  handlers.subtransaction = server::OnSubtransaction;
  handlers.watches_function = server::WatchesFunction;
  handlers.drew_value = server::NoteDrawnValue;
  handlers.is_routed = [] { return server::g_purpose.has_value(); };
  handlers.retries_on_primary = server::IsPooledWriter;
  handlers.serves_primary = [] { return server::g_serves_primary; };
  handlers.needs_primary = server::BeforeRefusalOfInstance;
  return handlers;
}

}  // namespace pgquorum::hooks
