// Dispatcher of ProcessUtility_hook.
#include "extension/hooks/hooks.h"

extern "C" {
#include "commands/prepare.h"
}

namespace pgquorum::hooks {

namespace {

ProcessUtility_hook_type g_next = nullptr;

// The protocol can prepare a statement that executes itself. GetCommandLogLevel() would follow it
// without end; the server alone runs out of stack, and says so.
void RefuseEndlessExecute(Node* node) {
  List* seen = NIL;
  while (node != nullptr) {
    if (IsA(node, ExplainStmt)) {
      node = castNode(ExplainStmt, node)->query;
    } else if (IsA(node, Query)) {
      node = castNode(Query, node)->utilityStmt;
    } else if (IsA(node, ExecuteStmt)) {
      const char* name = castNode(ExecuteStmt, node)->name;
      const PreparedStatement* prepared = FetchPreparedStatement(name, false);
      RawStmt* raw = prepared == nullptr ? nullptr : prepared->plansource->raw_parse_tree;
      if (list_member_ptr(seen, raw)) {
        ereport(ERROR, (errcode(ERRCODE_STATEMENT_TOO_COMPLEX),
                        errmsg("prepared statement \"%s\" executes itself", name)));
      }
      seen = lappend(seen, raw);
      node = raw == nullptr ? nullptr : raw->stmt;
    } else {
      return;
    }
  }
}

void RunInServer(pg::UtilityCall call) {
  call.Run();
}

void RunStatement(const pg::UtilityCall& call, Node* node) {
  Around<&Handlers::run_utility, RunInServer>(call);
  Notify<&Handlers::after_utility>(node);
}

void DispatchStatement(pg::UtilityCall call) {
  Notify<&Handlers::rewrite_utility>(call);
  Notify<&Handlers::admit>();
  Node* node = call.statement->utilityStmt;
  if (!Any<&Handlers::before_utility>(call)) {
    RunStatement(call, node);
  }
}

void DispatchParts(pg::UtilityCall call) {
  List* parts = NIL;
  Notify<&Handlers::expand_utility>(call.statement, parts);
  if (parts == NIL) {
    DispatchStatement(call);
  }
  call.read_only_tree = false;
  call.is_part = true;
  for (int i = 0; i < list_length(parts); ++i) {
    call.statement = list_nth_node(PlannedStmt, parts, i);
    DispatchStatement(call);
    CommandCounterIncrement();            // the parts of ALTER ROLE change the same row
    call.next = standard_ProcessUtility;  // other libraries see one statement
  }
}

void OnUtility(PlannedStmt* statement, const char* query, bool read_only_tree,
               ProcessUtilityContext context, ParamListInfo params, QueryEnvironment* environment,
               DestReceiver* dest, QueryCompletion* completion) {
  RefuseEndlessExecute(statement->utilityStmt);
  if (Any<&Handlers::take_utility>(statement->utilityStmt)) {
    return;
  }
  auto* next = g_next != nullptr ? g_next : standard_ProcessUtility;
  const pg::UtilityCall call = {next,   statement,   query, read_only_tree, context,
                                params, environment, dest,  completion};
  if (IsA(statement->utilityStmt, TransactionStmt)) {
    RunStatement(call, statement->utilityStmt);
  } else {
    DispatchParts(call);
  }
  Notify<&Handlers::end_utility>(call);
}

}  // namespace

void InstallUtility() {
  if (BecomesHandled<&Handlers::admit, &Handlers::rewrite_utility, &Handlers::run_utility>()) {
    g_next = ProcessUtility_hook;
    ProcessUtility_hook = OnUtility;
  }
}

}  // namespace pgquorum::hooks
