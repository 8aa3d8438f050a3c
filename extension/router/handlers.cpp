#include "extension/router/proxy_login.h"

#include "extension/router/last_statement.h"
#include "extension/router/commit_marker.h"
#include "extension/router/escapes.h"
#include "extension/router/handlers.h"
#include "extension/router/hot_pages.h"
#include "extension/router/notifications.h"
#include "extension/router/pooled_session.h"
#include "extension/router/replay_wait.h"
#include "extension/router/session_sequences.h"

namespace pgquorum::hooks {
namespace {

namespace escapes = router::server::escapes;

template <auto kHandler, typename... Arguments>
void IfMarking(Arguments... arguments) {
  if (router::server::MarksCommits()) {
    kHandler(arguments...);
  }
}

void SetMarkerHandlers(Handlers& handlers) {
  handlers.before_table_write = IfMarking<escapes::CheckTableWrite>;
  handlers.before_function = IfMarking<escapes::CheckCall>;
  handlers.run_query = [](RunQuery next, QueryRun run) {
    next(run);
    IfMarking<router::server::NoteQueryRun>(run.query);
  };
  handlers.end_utility = IfMarking<router::server::NoteUtilityEnd>;
  handlers.prepare_commit = [](Commit& commit) { router::server::MarkCommit(commit); };
}

}  // namespace

Handlers RouterHandlers(bool member) {
  namespace server = router::server;
  Handlers handlers = {};
  handlers.identify = [](Login& login) {
    login.routed = login.authenticated && server::AcceptProxyLogin(login.port);
  };
  handlers.take_utility = [](Node* statement) {
    IfMarking<escapes::CheckUtility>(statement);
    return server::BeforeUtility(statement);
  };
  if (!member) {  // which refuses a router's login
    return handlers;
  }
  server::InstallSessionFunctions();
  handlers.before_replay = server::AwaitRoutedReads;
  handlers.report = [](ErrorData* message) { server::OnLogMessage(message); };
  handlers.after_analysis = [](ParseState* state, Query* query) {
    server::AfterAnalysis(query, state->p_sourcetext);
  };
  handlers.before_plan = [](Query*&, const char* text) { server::BeforePlan(text); };
  handlers.before_query = [](const QueryStart& start) {
    server::BeforeQuery(start.query, start.writes);
    IfMarking<escapes::CheckQuery>(start.query->plannedstmt);
  };
  handlers.after_utility = server::AfterUtility;
  handlers.access_object = [](ObjectAccessType access, Oid, Oid object, int) {
    if (access == OAT_FUNCTION_EXECUTE) {
      server::BeforeFunction(object);
      IfMarking<escapes::CheckBuiltinFunction>(object);
    } else if (access == OAT_TRUNCATE) {
      IfMarking<escapes::CheckTableWrite>(object);
    }
  };
  handlers.check_commit = [](const Commit&) {
    server::BeforeCommit(TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
                         Any<&Handlers::changes_fusion_tables>() ||
                         Any<&Handlers::changes_distributed_tables>());
  };
  handlers.decide_commit = [](const Commit&) { server::DecideCommit(); };
  handlers.end_transaction = [](XactEvent event) {
    server::NoteNotify(false);
    server::EndTransaction(event);
  };
  handlers.subtransaction = server::OnSubtransaction;
  handlers.watches_function = [](Oid function) {
    return server::WatchesFunction(function) ||
           (server::MarksCommits() && escapes::MayEscape(function));
  };
  handlers.drew_value = server::NoteDrawnValue;
  handlers.find_value = server::FindCurrentValue;
  handlers.set_value = server::EnterSetValue;
  handlers.notifies_for = server::NameSender;
  handlers.changed_page = server::NoteChangedPage;
  handlers.is_routed = [] { return server::g_purpose.has_value(); };
  handlers.retries_on_primary = server::IsPooledWriter;
  handlers.serves_primary = [] { return server::g_serves_primary; };
  handlers.needs_primary = server::BeforeRefusalOfInstance;
  SetMarkerHandlers(handlers);
  return handlers;
}

}  // namespace pgquorum::hooks
