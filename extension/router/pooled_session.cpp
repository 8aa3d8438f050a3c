#include "extension/router/proxy_login.h"

#include "extension/router/pooled_session.h"
#include "extension/router/session_report.h"
#include "extension/router/session_settings.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "commands/defrem.h"
#include "commands/prepare.h"
#include "commands/proclang.h"
#include "miscadmin.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/syscache.h"
#include "utils/varlena.h"
}

#include <algorithm>
#include <array>

#include "extension/router/session_pins.h"
#include "pgcommon/ask.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"

namespace pgquorum::router::server {
namespace {

// Volatile, but as good on one node as on another.
constexpr std::array<std::string_view, 7> kHarmlessFunctions = {
    "clock_timestamp", "gen_random_uuid", "pg_sleep", "random", "timeofday", "system", "bernoulli"};

// The transaction was redirected or lost. A handler may catch the error, but must not go on.
bool g_doomed = false;
// A part of the present request has committed changes, so it cannot run again.
bool g_committed = false;
// The present request has ended a transaction, which may have changed settings.
bool g_ended_transaction = false;
// The router may run the present request again, so no part of it may commit.
bool g_redirected = false;

bool IsPooled() {
  return g_purpose && router::IsPooled(*g_purpose);
}

bool MayRedirect() {
  return g_purpose && Redirects(*g_purpose) && !g_committed;
}

void ReportRedirect(Workload target) {
  g_redirected = true;
  pg::Boundary([target] { SendToRouter(ControlBody(Topic::kRedirect, target)); });
}

// WHEN OTHERS does not catch this SQLSTATE. The report tells it from a cancel.
void Redirect(Workload target = Workload::kAuto) {
  ReportRedirect(target);
  g_doomed = true;
  ereport(ERROR, (errcode(ERRCODE_QUERY_CANCELED),
                  errmsg("the router sends this statement to another node"), errhidestmt(true)));
}

void RefuseIfDoomed() {
  if (g_doomed || g_redirected) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("the router cannot continue this transaction")));
  }
}

// Also on a primary, and for fusion tables: the router may run a read twice.
void RefuseWriteOfReader() {
  if (g_purpose == Purpose::kReadAttempt) {
    Redirect();
  } else if (g_purpose == Purpose::kReadOnly) {
    ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
                    errmsg("cannot write through the router's read port")));
  }
}

void PinOrRedirect(const char* reason) {
  MayRedirect() ? Redirect() : PinForGood(reason);
}

bool ReadsForeignTable(const PlannedStmt* plan) {
  for (int i = 0; i < list_length(plan->rtable); ++i) {
    if (list_nth_node(RangeTblEntry, plan->rtable, i)->relkind == RELKIND_FOREIGN_TABLE) {
      return true;
    }
  }
  return false;
}

bool KeepsNoState(Oid language) {
  return language == INTERNALlanguageId || language == ClanguageId || language == SQLlanguageId ||
         language == get_language_oid("plpgsql", true);
}

bool IsPinFunction(std::string_view name) {
  List* names = NIL;
  if (guc::router_pin_functions[0] != '\0') {
    SplitIdentifierString(pstrdup(guc::router_pin_functions), ',', &names);
  }
  for (int i = 0; i < list_length(names); ++i) {
    if (name == static_cast<char*>(list_nth(names, i))) {
      return true;
    }
  }
  return name.starts_with("dblink_connect");
}

// They keep state, act outside the transaction, or fail with errors that a handler could swallow.
bool IsUnfitForInstance(std::string_view name) {
  return name.find("advisory") != std::string_view::npos || name.starts_with("dblink") ||
         name.starts_with("lo_") || name == "txid_current" || name == "pg_current_xact_id";
}

bool OutlivesTransaction(const Node* statement) {
  return IsA(statement, PrepareStmt) ||
         (IsA(statement, DeclareCursorStmt) &&
          (reinterpret_cast<const DeclareCursorStmt*>(statement)->options & CURSOR_OPT_HOLD) != 0);
}

bool RunsOnStandby(const Node* statement) {
  switch (nodeTag(statement)) {
    case T_TransactionStmt:
      return reinterpret_cast<const TransactionStmt*>(statement)->kind < TRANS_STMT_PREPARE;
    case T_CopyStmt:
      return reinterpret_cast<const CopyStmt*>(statement)->filename == nullptr;
    case T_ClosePortalStmt:
    case T_DeallocateStmt:
    case T_DeclareCursorStmt:
    case T_ExplainStmt:
    case T_FetchStmt:
    case T_VariableSetStmt:
    case T_VariableShowStmt:
      return true;
    default:
      return false;
  }
}

bool EndsTransaction(Node* statement) {
  if (!IsA(statement, TransactionStmt)) {
    return false;
  }
  const TransactionStmtKind kind = castNode(TransactionStmt, statement)->kind;
  return kind == TRANS_STMT_ROLLBACK || kind == TRANS_STMT_COMMIT;
}

// PostgreSQL waits a few seconds for the sessions of the database to leave.
bool NeedsDatabaseAlone(Node* statement) {
  return IsA(statement, DropdbStmt) || IsA(statement, CreatedbStmt) ||
         IsA(statement, AlterDatabaseStmt) ||
         (IsA(statement, RenameStmt) &&
          castNode(RenameStmt, statement)->renameType == OBJECT_DATABASE);
}

void ReportDeallocation(const char* name) {
  pg::Boundary([name] {
    SendToRouter(ControlBody(Topic::kDeallocate, std::string(name == nullptr ? "" : name)));
  });
}

bool RunRouterStatement(Node* statement) {
  if (IsA(statement, VariableSetStmt)) {
    VariableSetStmt* set = castNode(VariableSetStmt, statement);
    if (set->kind != VAR_SET_VALUE || strcmp(set->name, kStateSetting) != 0) {
      return false;
    }
    const char* value = ExtractSetVariableArgs(set);
    strcmp(value, kLostTransaction) == 0 ? void(g_doomed = true) : RestoreSettings(value);
    return true;
  }
  // Drivers free protocol-level statements by SQL, under names that only the router knows.
  const char* name =
      IsA(statement, DeallocateStmt) ? castNode(DeallocateStmt, statement)->name : nullptr;
  if (name != nullptr && FetchPreparedStatement(name, false) == nullptr) {
    ReportDeallocation(name);
    return true;
  }
  return false;
}

void NoteUtility(Node* statement) {
  switch (nodeTag(statement)) {
    case T_LoadStmt:
      return PinOrRedirect("LOAD");
    case T_DoStmt:
      for (int i = 0; i < list_length(castNode(DoStmt, statement)->args); ++i) {
        DefElem* option = list_nth_node(DefElem, castNode(DoStmt, statement)->args, i);
        if (strcmp(option->defname, "language") == 0 &&
            !KeepsNoState(get_language_oid(defGetString(option), true))) {
          PinOrRedirect("a procedural language");
        }
      }
      return;
    case T_ClosePortalStmt:
    case T_DeallocateStmt:
    case T_DeclareCursorStmt:
    case T_DiscardStmt:
    case T_ListenStmt:
    case T_PrepareStmt:
    case T_UnlistenStmt:
      return RecheckPins();
    default:
      return;
  }
}

}  // namespace

// Without the extension, the owner of the database may have made a function of that name.
void BeforePlan(const char* sql) {
  if (IsPooled() && sql != nullptr &&
      strncmp(sql, kExecutePrefix.data(), kExecutePrefix.size()) == 0) {
    pg::RequireInstalled();
  }
}

void BeforeQuery(const QueryDesc* query, bool writes) {
  if (!IsPooled()) {
    return;
  }
  RefuseIfDoomed();
  if (writes) {
    RefuseWriteOfReader();
    NoteSequenceUse();  // identity columns call no function
  }
  if (g_purpose == Purpose::kReadOnly) {
    XactReadOnly = true;
  } else if (g_purpose == Purpose::kReadAttempt) {
    if (ReadsForeignTable(query->plannedstmt)) {
      Redirect();
    }
    const double threshold = shmem::RouterMemory().olap_cost_threshold.load();
    if (guc::workload == guc::workload_auto && threshold > 0 &&
        query->plannedstmt->planTree->total_cost > threshold) {
      Redirect(Workload::kOlap);
    }
  }
}

void BeforeFunction(Oid function) {
  if (!IsPooled()) {
    return;
  }
  // An instance calls a function of its own in place of nextval().
  if (g_purpose == Purpose::kInstance || function == F_NEXTVAL ||
      function == F_SETVAL_REGCLASS_INT8 || function == F_SETVAL_REGCLASS_INT8_BOOL) {
    NoteSequenceUse();
  } else if (function == F_SETSEED) {
    PinOrRedirect("setseed()");
  }
  const bool built_in = function < FirstNormalObjectId;
  if (built_in && !MayRedirect() && guc::router_pin_functions[0] == '\0') {
    return;
  }
  HeapTuple tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (!HeapTupleIsValid(tuple)) {
    return;
  }
  const auto* row = reinterpret_cast<Form_pg_proc>(GETSTRUCT(tuple));
  const std::string_view name = NameStr(row->proname);
  const bool pins = !KeepsNoState(row->prolang) || IsPinFunction(name);
  const bool unfit_for_reader =
      row->provolatile == PROVOLATILE_VOLATILE
          ? !built_in || std::count(kHarmlessFunctions.begin(), kHarmlessFunctions.end(), name) == 0
          : built_in && (name.starts_with("pg_stat_get_") || name == "pg_backend_pid");
  const bool needs_primary =
      g_purpose == Purpose::kInstance ? IsUnfitForInstance(name) : unfit_for_reader;
  ReleaseSysCache(tuple);
  if (pins) {
    PinOrRedirect("a function that may keep state");
  } else if (needs_primary && MayRedirect()) {
    Redirect();
  }
}

bool BeforeUtility(Node* statement) {
  if (NeedsDatabaseAlone(statement) && IsUnderPostmaster && !IsBinaryUpgrade) {
    shmem::RouterMemory().vacate.fetch_add(1);
    shmem::WakeControlSessions();
  }
  if (!IsPooled() || EndsTransaction(statement)) {
    return false;
  }
  RefuseIfDoomed();
  if (RunRouterStatement(statement)) {
    return true;
  }
  if (GetCommandLogLevel(statement) != LOGSTMT_ALL && !IsA(statement, ExplainStmt)) {
    RefuseWriteOfReader();
    NoteSequenceUse();
  }
  if (g_purpose == Purpose::kReadOnly) {
    XactReadOnly = true;
  } else if ((g_purpose == Purpose::kReadAttempt && !RunsOnStandby(statement)) ||
             (MayRedirect() && OutlivesTransaction(statement))) {
    Redirect();
  }
  if (g_purpose != Purpose::kReadAttempt) {
    NoteUtility(statement);
  }
  return false;
}

void AfterUtility(Node* statement) {
  if (!IsPooled()) {
    return;
  }
  if (IsA(statement, DeallocateStmt)) {
    ReportDeallocation(castNode(DeallocateStmt, statement)->name);
  } else if (IsA(statement, DiscardStmt) &&
             castNode(DiscardStmt, statement)->target == DISCARD_ALL) {
    ReportDeallocation(nullptr);
  }
}

void BeforeCommit(bool has_changes) {
  if (!IsPooled()) {
    return;
  }
  RefuseIfDoomed();
  g_ended_transaction = g_ended_transaction || debug_query_string != nullptr;
  if (!has_changes) {
    return;
  }
  RefuseWriteOfReader();
  g_committed = true;
  Oid temporary_schema = InvalidOid;
  Oid toast_schema = InvalidOid;
  GetTempNamespaceState(&temporary_schema, &toast_schema);
  if (OidIsValid(temporary_schema)) {
    RecheckPins();
  }
}

void BeforeRefusalOfInstance() {
  if (MayRedirect()) {
    Redirect();
  }
}

// What PostgreSQL itself refuses on a standby.
void BeforeError(std::string_view error) {
  using namespace std::string_view_literals;
  if (g_purpose == Purpose::kInstance && MayRedirect() &&
      (error.find("\0C25006\0"sv) != error.npos || error.find("\0C0A000\0"sv) != error.npos)) {
    ReportRedirect(Workload::kAuto);
  }
}

bool RequestEndedTransaction() {
  return g_ended_transaction;
}

bool IsPooledWriter() {
  return g_purpose == Purpose::kReadWrite;
}

void EndRequest() {
  g_committed = g_ended_transaction = g_redirected = false;
}

void EndTransaction(XactEvent event) {
  g_doomed = g_doomed && event != XACT_EVENT_ABORT;
}

void AfterAnalysis(Query* /*query*/) {}
void DecideCommit() {}
void OnSubtransaction(SubXactEvent /*event*/) {}
void OnLogMessage(const ErrorData* /*message*/) {}
bool WatchesFunction(Oid /*function*/) {
  return false;
}
void NoteDrawnValue(Oid /*sequence*/, int64 /*value*/) {}
void InstallSessionFunctions() {}

}  // namespace pgquorum::router::server
