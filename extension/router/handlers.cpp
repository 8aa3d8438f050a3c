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
#include "extension/hooks/events.h"
#include "extension/modules/entry.h"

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

void WrapSessionFunctions() {
  router::server::WrapIdentityFunctions();
  router::server::WrapSignalFunctions();
  router::server::WrapCurrentSetting();
  router::server::WrapSetConfig();
  router::server::WrapSequenceFunctions();
  router::server::WrapStatementList();
  router::server::WrapChannelList();
  router::server::WrapNotify();
  router::server::WrapSnapshotExport();
}

void OfferInterface() {
  namespace server = router::server;
  g_router = {.is_routed = [] { return server::g_purpose.has_value(); },
              .retries_on_primary = server::IsPooledWriter,
              .serves_primary = [] { return server::g_serves_primary; },
              .redirect_to_primary = [] { pg::Entry(server::BeforeRefusalOfInstance); },
              .note_changed_page = server::NoteChangedPage,
              .name_sender = server::NameSender,
              .note_drawn_value = server::NoteDrawnValue,
              .note_set_value = server::EnterSetValue,
              .find_current_value = server::FindCurrentValue};
}

Handlers RouterHandlers(bool member) {
  namespace server = router::server;
  Handlers handlers = {};
  handlers.identify = [](Login& login) {
    login.routed = login.authenticated && server::AcceptProxyLogin(login.port);
  };
  if (!member) {  // which refuses a router's login
    return handlers;
  }
  handlers.take_utility = [](Node* statement) {
    IfMarking<escapes::CheckUtility>(statement);
    return server::BeforeUtility(statement);
  };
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
                         g_fusion.has_changes() || g_sharding.has_changes());
  };
  handlers.end_transaction = [](XactEvent event) {
    server::NoteNotify(false);
    server::EndTransaction(event);
  };
  handlers.subtransaction = server::OnSubtransaction;
  handlers.watches_function = [](Oid function) {
    server::NoteFunctionLookup(function);
    return server::MarksCommits() && escapes::MayEscape(function);
  };
  SetMarkerHandlers(handlers);
  return handlers;
}

void AttachRouter(bool member) {
  if (member) {
    WrapSessionFunctions();
    OfferInterface();
  }
  Attach(Part::kRouter, RouterHandlers(member));
}

}  // namespace
}  // namespace pgquorum::hooks

PGQUORUM_MODULE(pgquorum::hooks::AttachRouter);
