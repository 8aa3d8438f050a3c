#include "extension/router/pooled_session.h"

#include "pgcommon/port.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "access/transam.h"
#include "catalog/namespace.h"
#include "commands/prepare.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
}

#include <utility>

#include "extension/hooks/events.h"
#include "extension/router/builtins.h"
#include "extension/router/client_identity.h"
#include "extension/router/connection_budget.h"
#include "extension/router/early_cancel.h"
#include "extension/router/hot_pages.h"
#include "extension/router/notifications.h"
#include "extension/router/proxy_login.h"
#include "extension/router/read_order.h"
#include "extension/router/replay_wait.h"
#include "extension/router/routing_rules.h"
#include "extension/router/session_channels.h"
#include "extension/router/session_pins.h"
#include "extension/router/session_report.h"
#include "extension/router/session_sequences.h"
#include "extension/router/session_statements.h"
#include "extension/router/state_statements.h"
#include "extension/router/shared_plans.h"
#include "extension/router/transaction_move.h"
#include "pgcommon/ask.h"
#include "pgcommon/guc.h"
#include "pgcommon/sharding_standby.h"
#include "extension/hooks/interfaces.h"
#include "router/redirect.h"

namespace pgquorum::router::server {
namespace {

// The transaction was redirected or lost. A handler may catch the error, but must not go on.
bool g_doomed = false;
// A part of the present request has committed changes, so it cannot run again.
bool g_committed = false;
// The present request has ended a transaction, which may have changed settings.
bool g_ended_transaction = false;
// The router may run the present request again, so no part of it may commit.
bool g_redirected = false;
bool g_opaque = false;     // Topic::kOpaque was sent for it
bool g_prepares = false;   // the transaction ends with PREPARE TRANSACTION
bool g_repeatable = true;  // the present request began where its transaction could move
bool g_notifies = false;   // an instance's transaction, which gets no id for that

bool IsPooled() {
  return g_purpose && router::IsPooled(*g_purpose);
}

bool MayRedirect() {
  return g_purpose && Redirects(*g_purpose) && !g_committed;
}

bool Coordinates() {
  return g_purpose == Purpose::kInstance && sharding::StandbysCoordinate();
}

void ReportRedirect(Workload target, bool once = false) {
  g_redirected = true;
  Report(Topic::kRedirect, RedirectReport{target, once});
}

// WHEN OTHERS does not catch this SQLSTATE. The report tells it from a cancel.
void Redirect(Workload target = Workload::kAuto, bool once = false) {
  ReportRedirect(target, once);
  g_doomed = true;
  ereport(ERROR, (errcode(ERRCODE_QUERY_CANCELED),
                  errmsg("the router sends this statement to another node"), errhidestmt(true)));
}

void NoteWrite() {
  NoteActivity(Activity::kWrites);
  NoteSequenceUse();  // identity columns call no function
}

void RefuseIfDoomed() {
  RaiseEarlyCancel();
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

void BeforeWrite() {
  RefuseWriteOfReader();
  NoteWrite();
  TieTransaction();
}

// An instance lets NOTIFY and the sequence functions pass, which any other standby refuses.
void BeforeEffectAtPrimary() {
  if (hooks::Any<&hooks::Handlers::writes_on_standby>()) {
    RefuseWriteOfReader();
  }
}

void BeforeNotification() {
  BeforeEffectAtPrimary();
  g_notifies = g_purpose == Purpose::kInstance;
}

bool RecordsMoves() {
  return IsPooled() && !IsPooledWriter() && CurrentClient() != 0;
}

void NotePins(Node* statement) {
  if (const char* lasting = LastingPinOf(statement)) {
    PinOrRedirect(lasting, true);
  } else if (const char* passing = PassingPinOf(statement)) {
    PinOrRedirect(passing, false);
  } else if (IsA(statement, ListenStmt) ||
             (shmem::OwnRouterSlot().pinned &&
              (IsA(statement, ClosePortalStmt) || IsA(statement, DeallocateStmt) ||
               IsA(statement, DiscardStmt) || IsA(statement, UnlistenStmt)))) {
    RecheckPins();
  }
}

// In any session of a member.
void NoteSharedEffects(Node* statement) {
  if (IsA(statement, NotifyStmt)) {
    BeforeNotify(castNode(NotifyStmt, statement)->conditionname);
  } else if (IsA(statement, TransactionStmt)) {
    g_prepares = castNode(TransactionStmt, statement)->kind == TRANS_STMT_PREPARE;
  }
}

void NoteUserFunction(const FunctionTraits& traits) {
  if (traits.keeps_state) {
    PinOrRedirect("a function that may keep state", true);
  }
  if (traits.opaque && traits.immutable) {
    NoteImmutableCall();
  }
  if (traits.opaque && g_purpose == Purpose::kReadAttempt && !std::exchange(g_opaque, true)) {
    Report(Topic::kOpaque, true);
  }
}

}  // namespace

void BeforeTie() {
  const bool unseen = RecordsMoves() && MayRedirect() && g_repeatable && HasMovableBlock();
  if (unseen || g_purpose == Purpose::kReadAttempt) {
    Redirect();
  } else {
    TieTransaction();
  }
}

void PinOrRedirect(const char* reason, bool for_good) {
  if (MayRedirect()) {
    Redirect();
  }
  AnnouncePin(reason);
  if (for_good) {
    PinForGood(reason);
  } else {
    RecheckPins();
  }
}

void DoomTransaction() {
  g_doomed = true;
}

// EXECUTE needs its statement before it runs, to describe the result.
void AfterAnalysis(Query* query, const char* source) {
  if (!IsPooled()) {
    return;
  }
  const char* sql = source == nullptr ? "" : source + std::max(query->stmt_location, 0);
  NoteAnalysis(query, {sql, query->stmt_len > 0 ? strnlen(sql, query->stmt_len) : strlen(sql)});
  const char* name = CurrentClient() != 0 ? ExecutedStatement(query->utilityStmt) : nullptr;
  const PreparedStatement* local = name != nullptr ? FetchPreparedStatement(name, false) : nullptr;
  if (local != nullptr && !local->from_sql) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_PSTATEMENT),
                    errmsg("prepared statement \"%s\" does not exist", name)));
  } else if (name != nullptr && local == nullptr) {
    PinOrRedirect("PREPARE", false);
    AdoptStatement(name);
  }
}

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
    if (g_purpose == Purpose::kInstance) {
      NoteWrite();  // It may find no row.
    } else {
      BeforeWrite();
    }
  }
  if (RecordsMoves()) {
    RefuseStaleRead();
  }
  if (RecordsMoves() && !QueryAllowsMove()) {
    BeforeTie();
  }
  if (g_purpose == Purpose::kReadOnly) {
    XactReadOnly = true;
  } else if (Coordinates() && MayRedirect() &&
             sharding::Uses(query->plannedstmt, sharding::Storage::kOrdinary)) {
    Redirect();  // its rows may be older than what the client has seen at a shard group
  } else if (g_purpose == Purpose::kInstance && ReadsWhatDiffersOnStandby(query->plannedstmt)) {
    if (MayRedirect() && g_repeatable) {
      Redirect();
    } else {
      TieTransaction();
    }
  } else if (g_purpose == Purpose::kReadAttempt) {
    if (ReadsWhatDiffersOnStandby(query->plannedstmt)) {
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
  if (function == F_NEXTVAL || function == F_SETVAL_REGCLASS_INT8 ||
      function == F_SETVAL_REGCLASS_INT8_BOOL) {
    BeforeEffectAtPrimary();
    NoteWrite();
  } else if (function == F_PG_NOTIFY) {
    BeforeNotification();
  }
  if (IsStatefulBuiltin(function)) {
    PinOrRedirect("a function that may keep state", true);
  } else if (TakesSessionLock(function)) {
    if (MayRedirect()) {
      Redirect();
    } else {
      AnnouncePin("an advisory lock");
    }
  }
  if (function >= FirstNormalObjectId) {
    NoteActivity(Activity::kAnything);
  } else if (!MayRedirect() && g_purpose != Purpose::kReadOnly &&
             guc::router_pin_functions[0] == '\0') {
    return;
  }
  const FunctionTraits traits = TraitsOf(function);
  NoteUserFunction(traits);
  if (g_purpose == Purpose::kReadOnly && traits.unfit_for_reader) {
    TieTransaction();
  }
  if (MayRedirect() &&
      (g_purpose == Purpose::kInstance ? traits.unfit_for_instance : traits.unfit_for_reader)) {
    Redirect();
  }
  if (g_purpose == Purpose::kInstance && traits.ties_transaction) {
    const bool moves = traits.administers && MayRedirect() && g_repeatable;
    if (moves) {
      Redirect();
    } else {
      BeforeTie();
    }
  }
}

// Triggers, and the functions of types and indexes, pass no other hook.
void NoteFunctionLookup(Oid function) {
  if (function >= FirstNormalObjectId && IsPooled()) {
    NoteActivity(Activity::kAnything);
    NoteUserFunction({.keeps_state = TraitsOf(function).keeps_state});
  }
}

bool BeforeUtility(Node* statement) {
  if (!IsUnderPostmaster) {
    return false;
  }
  if (NeedsDatabaseAlone(statement) && !IsBinaryUpgrade) {
    shmem::RouterMemory().vacate.fetch_add(1);
    shmem::WakeControlSessions();
  }
  NoteSharedEffects(statement);
  if (const bool imported = ImportRoutedSnapshot(statement); imported || !IsPooled()) {
    return imported;
  }
  const bool ends = EndsTransaction(statement);
  if (!ends) {
    RefuseIfDoomed();
  }
  if (RecordsMoves() && !RecordForMove(statement)) {
    BeforeTie();
  }
  if (!IsA(statement, TransactionStmt)) {
    NoteActivity(Activity::kAnything);
  }
  if (ends || RunStateStatement(statement)) {
    return !ends;
  }
  if (GetCommandLogLevel(statement) != LOGSTMT_ALL && !IsA(statement, ExplainStmt)) {
    BeforeWrite();
  } else if (IsA(statement, NotifyStmt)) {
    BeforeNotification();
  }
  if (g_purpose == Purpose::kReadOnly) {
    XactReadOnly = true;
  } else if ((g_purpose == Purpose::kReadAttempt && !RunsOnStandby(statement)) ||
             (Coordinates() && MayRedirect() && sharding::CopiesOrdinaryTable(statement))) {
    Redirect();
  }
  NotePins(statement);
  return false;
}

void AfterUtility(Node* statement) {
  if (IsPooled()) {
    AfterStateStatement(statement);
    ConfirmRecord();
    if (GetCommandLogLevel(statement) == LOGSTMT_DDL) {
      NoteSchemaChange();
    }
  }
  // PostgreSQL never fails such a transaction with 40001, so programs like pg_dump do not retry.
  if (g_purpose == Purpose::kInstance && BeginsSnapshotRead()) {
    BeforeTie();
  }
}

void BeforeCommit(bool has_changes) {
  if (g_prepares) {
    RefusePrepareWithChannels();
  }
  SubscribeToNewChannels();
  AdmitNotifications();
  if (!IsPooled()) {
    return;
  }
  RefuseIfDoomed();
  g_ended_transaction = g_ended_transaction || debug_query_string != nullptr;
  if (!has_changes && !g_notifies) {
    return;
  }
  RefuseWriteOfReader();
  // The client may ask for lastval() after this server has died in the commit.
  if (CurrentClient() != 0) {
    ReportSequences();
  }
  Oid temporary_schema = InvalidOid;
  Oid toast_schema = InvalidOid;
  GetTempNamespaceState(&temporary_schema, &toast_schema);
  if (OidIsValid(temporary_schema)) {
    RecheckPins();
  }
  if ((MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) != 0) {
    AnnouncePin("a temporary object");
  }
  g_committed = true;
}

void EndTransaction(XactEvent event) {
  g_doomed = g_doomed && event != XACT_EVENT_ABORT;
  g_prepares = g_notifies = false;
  EndNotifications();
  EndChannelChanges(event == XACT_EVENT_COMMIT);
  EndRecordForMove();
}

void OnSubtransaction(SubXactEvent event) {
  if (event != SUBXACT_EVENT_ABORT_SUB) {
    return;
  }
  AbortChannelChangesOfSubtransaction();
  DoubtRecord();
  // A function has caught an error, which the primary might not have raised.
  if ((g_purpose == Purpose::kReadAttempt || (Coordinates() && MayRedirect())) &&
      error_context_stack != nullptr && !g_redirected) {
    ReportRedirect(Workload::kAuto);
  }
}

void OnLogMessage(const ErrorData* message) {
  if (message->sqlerrcode == ERRCODE_TOO_MANY_CONNECTIONS && message->elevel == FATAL &&
      MyProc != nullptr) {
    NoteRefusedLogin();
  }
}

void NoteDrawnValue(Oid sequence, int64 value) {
  if (CurrentClient() != 0) {
    EnterDrawnValue(sequence, value);
  }
}

void BeforeResult(char type) {
  if (type == 's' && RecordsMoves() && HasMovableBlock()) {
    BeforeTie();  // a suspended portal could not follow
  }
  if (g_redirected) {
    RefuseIfDoomed();
  }
}

void BeforeSettingIsRead(const char* name) {
  NoteSettingRead();
  if (g_purpose == Purpose::kReadAttempt && !IsTransactionBlock() &&
      pg_strcasecmp(name, "transaction_read_only") == 0) {
    Redirect();
  }
}

void RefuseAsBehind() {
  g_redirected = true;
  Report(Topic::kBehind, uint64_t{0});
}

void BeforeRefusalOfInstance() {
  if (MayRedirect()) {
    Redirect(Workload::kAuto, Coordinates());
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

void EndRequest(char transaction_status) {
  if (g_purpose == Purpose::kInstance &&
      (hooks::g_fusion.has_changes() || hooks::g_sharding.has_changes())) {
    TieTransaction();
  }
  const bool reports =
      RecordsMoves() &&
      (transaction_status == 'T' || (transaction_status == 'E' && g_purpose != Purpose::kReadOnly));
  g_repeatable =
      (reports ? ReportResumption() : transaction_status == 'I') && !shmem::OwnRouterSlot().pinned;
  g_committed = g_ended_transaction = g_redirected = g_opaque = false;
  EndEarlyCancel();
}

}  // namespace pgquorum::router::server
