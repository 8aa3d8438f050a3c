// The entry of the router's module, which is the server's side of routed sessions. Routers keep
// pooled sessions here for their clients. The handlers note what a client's statement changes in
// such a session, and redirect what a standby cannot do. Direct sessions need the module too: their
// views show routed clients, and their signals and notifications reach them.
#include "extension/router/proxy_login.h"

#include "extension/router/client_identity.h"
#include "extension/router/client_signals.h"
#include "extension/router/custom_settings.h"
#include "extension/router/last_statement.h"
#include "extension/router/session_channels.h"
#include "extension/router/session_statements.h"
#include "extension/router/state_statements.h"
#include "extension/router/transaction_move.h"
#include "extension/router/commit_marker.h"
#include "extension/router/escapes.h"
#include "extension/router/hot_pages.h"
#include "extension/router/notifications.h"
#include "extension/router/pooled_session.h"
#include "extension/router/replay_wait.h"
#include "extension/router/session_sequences.h"
#include "extension/hooks/interfaces.h"
#include "extension/hooks/private_structures.h"
#include "extension/hooks/events.h"
#include "extension/modules/entry.h"

namespace pgquorum::router::server {
namespace {

template <auto kHandler, typename... Arguments>
void IfMarking(Arguments... arguments) {
  if (MarksCommits()) {
    kHandler(arguments...);
  }
}

void SetMarkerHandlers(hooks::Handlers& handlers) {
  handlers.before_table_write = IfMarking<escapes::CheckTableWrite>;
  handlers.before_function = IfMarking<escapes::CheckCall>;
  handlers.run_query = [](hooks::RunQuery next, hooks::QueryRun run) {
    next(run);
    IfMarking<NoteQueryRun>(run.query);
  };
  handlers.end_utility = IfMarking<NoteUtilityEnd>;
  handlers.prepare_commit = [](hooks::Commit& commit) { MarkCommit(commit); };
}

void WrapSessionFunctions() {
  WrapIdentityFunctions();
  WrapSignalFunctions();
  WrapCurrentSetting();
  WrapSetConfig();
  WrapSequenceFunctions();
  WrapStatementList();
  WrapChannelList();
  WrapNotify();
  WrapSnapshotExport();
}

void OfferInterface() {
  namespace server = router::server;
  hooks::g_router = {.is_routed = [] { return g_purpose.has_value(); },
                     .retries_on_primary = IsPooledWriter,
                     .serves_primary = [] { return g_serves_primary; },
                     .redirect_to_primary = [] { pg::Entry(BeforeRefusalOfInstance); },
                     .note_changed_page = NoteChangedPage,
                     .note_drawn_value = NoteDrawnValue,
                     .note_set_value = EnterSetValue,
                     .find_current_value = FindCurrentValue};
}

hooks::Handlers RouterHandlers(bool member) {
  namespace server = router::server;
  hooks::Handlers handlers = {};
  handlers.identify = [](hooks::Login& login) {
    login.routed = login.authenticated && AcceptProxyLogin(login.port);
  };
  if (!member) {  // which refuses a router's login
    return handlers;
  }
  handlers.take_utility = [](Node* statement) {
    IfMarking<escapes::CheckUtility>(statement);
    return BeforeUtility(statement);
  };
  handlers.before_replay = AwaitRoutedReads;
  handlers.report = [](ErrorData* message) { OnLogMessage(message); };
  handlers.after_analysis = [](ParseState* state, Query* query) {
    AfterAnalysis(query, state->p_sourcetext);
  };
  handlers.before_plan = [](Query*&, const char* text) { BeforePlan(text); };
  handlers.before_query = [](const hooks::QueryStart& start) {
    BeforeQuery(start.query, start.writes);
    IfMarking<escapes::CheckQuery>(start.query->plannedstmt);
  };
  handlers.after_utility = AfterUtility;
  handlers.access_object = [](ObjectAccessType access, Oid, Oid object, int) {
    if (access == OAT_FUNCTION_EXECUTE) {
      BeforeFunction(object);
      IfMarking<escapes::CheckBuiltinFunction>(object);
    } else if (access == OAT_TRUNCATE) {
      IfMarking<escapes::CheckTableWrite>(object);
    }
  };
  handlers.check_commit = [](const hooks::Commit&) {
    BeforeCommit(TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
                 hooks::g_fusion.has_changes() || hooks::g_sharding.has_changes());
  };
  handlers.end_transaction = [](XactEvent event) {
    NoteNotify(false);
    EndTransaction(event);
  };
  handlers.subtransaction = OnSubtransaction;
  handlers.watches_function = [](Oid function) {
    NoteFunctionLookup(function);
    return MarksCommits() && escapes::MayEscape(function);
  };
  SetMarkerHandlers(handlers);
  return handlers;
}

void AttachRouter(bool member) {
  if (member) {
    WrapSessionFunctions();
    OfferInterface();
  }
  hooks::Attach(hooks::Part::kRouter, RouterHandlers(member));
}

}  // namespace
}  // namespace pgquorum::router::server

PGQUORUM_MODULE(pgquorum::router::server::AttachRouter, pgquorum::hooks::CheckSequenceTable);
