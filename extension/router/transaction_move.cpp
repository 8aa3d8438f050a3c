#include "extension/router/transaction_move.h"

#include "extension/router/builtins.h"

extern "C" {
#include "access/parallel.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
}

#include <cinttypes>
#include <utility>

#include "extension/router/client_identity.h"
#include "extension/router/pooled_session.h"
#include "extension/router/proxy_login.h"
#include "extension/router/router_channel.h"
#include "extension/router/routing_rules.h"
#include "extension/router/session_settings.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

constexpr std::size_t kMaxResumptionBytes = 16 << 10;

struct MoveRecord {
  std::string sql;
  std::size_t first_savepoint = 0;  // in `sql`
  bool begun = false;
  bool chains = false;
  bool has_read = false;
  bool tied = false;
  bool unconfirmed = false;  // the last statement in `sql` is running
  bool has_calls = false;    // of set_config(), which a function's handler can roll back unseen
  std::optional<bool> read_only;  // as asked for; the server's own flag is always on at a standby
} g_move;

bool IsMovable() {
  return !g_move.tied && (!FirstSnapshotSet || !IsolationUsesXactSnapshot());
}

// Some changes of the transaction's mode fail after its first query.
void RecordFirstRead() {
  if (FirstSnapshotSet && !std::exchange(g_move.has_read, true)) {
    g_move.sql += "SELECT;";
  }
}

// False: settings could change its meaning, or the record is full.
bool AppendToRecord(std::string_view text) {
  if (text.empty() || g_move.sql.size() + text.size() > kMaxResumptionBytes ||
      RequestEndedTransaction() ||
      std::ranges::any_of(text, [](char c) { return IS_HIGHBIT_SET(c) || c == '\\'; })) {
    return false;
  }
  RecordFirstRead();
  g_move.sql.append(text).append("\n;");
  return true;
}

void NoteTransactionModes(const List* modes) {
  for (int i = 0; i < list_length(modes); ++i) {
    const DefElem* mode = list_nth_node(DefElem, modes, i);
    if (strcmp(mode->defname, "transaction_read_only") == 0) {
      g_move.read_only = intVal(&castNode(A_Const, mode->arg)->val) != 0;
    }
  }
}

// Such a function restores settings when it returns.
bool IsInFunctionWithSettings() {
  const int level = NewGUCNestLevel();
  AtEOXact_GUC(true, level);
  return level != GetCurrentTransactionNestLevel() + 1;
}

// Empty inside a function.
std::string_view RepeatableTextOf(const Node* statement) {
  const PlannedStmt* plan = ActivePortal == nullptr ? nullptr : PortalGetPrimaryStmt(ActivePortal);
  if (plan == nullptr || plan->utilityStmt != statement) {
    return {};
  }
  const char* start = ActivePortal->sourceText + std::max(plan->stmt_location, 0);
  return {start, plan->stmt_len > 0 ? static_cast<std::size_t>(plan->stmt_len) : strlen(start)};
}

const char* ImportedSnapshot(const Node* statement) {
  const auto* set = reinterpret_cast<const VariableSetStmt*>(statement);
  const bool imports = IsA(statement, VariableSetStmt) && set->kind == VAR_SET_MULTI &&
                       !set->is_local && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0;
  return imports ? strVal(&linitial_node(A_Const, set->args)->val) : nullptr;
}

Datum ExportWithNode(PGFunction next, FunctionCallInfo fcinfo) {
  const Datum name = next(fcinfo);
  if (g_purpose != Purpose::kReadOnly || CurrentClient() == 0) {
    return name;
  }
  return CStringGetTextDatum(
      psprintf("%s-%" PRIX64, TextDatumGetCString(name), shmem::Attach()->boot.raft_node_id));
}

bool Record(const Node* statement) {
  if (IsA(statement, TransactionStmt)) {
    const auto* control = reinterpret_cast<const TransactionStmt*>(statement);
    if (control->kind == TRANS_STMT_COMMIT || control->kind == TRANS_STMT_ROLLBACK) {
      g_move.chains = control->chain;
      return !control->chain || IsAbortedTransactionBlockState();
    }
    if (control->kind == TRANS_STMT_SAVEPOINT && !IsSubTransaction()) {
      g_move.first_savepoint = g_move.sql.size();
    }
    g_move.begun =
        g_move.begun || control->kind == TRANS_STMT_BEGIN || control->kind == TRANS_STMT_START;
    NoteTransactionModes(control->options);
  } else if (IsA(statement, VariableSetStmt)) {
    const auto* set = reinterpret_cast<const VariableSetStmt*>(statement);
    NoteTransactionModes(
        set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION") == 0 ? set->args : NIL);
  } else if (!IsA(statement, ConstraintsSetStmt)) {
    // A split read redirects all that is not harmless.
    return g_purpose == Purpose::kReadAttempt || IsTransparent(statement);
  }
  g_move.unconfirmed = true;
  return ImportedSnapshot(statement) == nullptr && AppendToRecord(RepeatableTextOf(statement));
}

}  // namespace

// With a snapshot, the record serves a request that ends the transaction and goes on.
bool RecordForMove(const Node* statement) {
  if (IsMovable()) {
    return Record(statement);
  }
  g_move.tied = !Record(statement) || g_move.tied;
  return true;
}

bool RecordSettingForMove(const char* name, const char* value, bool local) {
  if (g_move.tied) {
    return true;
  }
  g_move.has_calls = g_move.unconfirmed = true;
  return GetUserId() == GetOuterUserId() && !IsInFunctionWithSettings() &&
         AppendToRecord(psprintf(
             "SELECT pg_catalog.set_config(%s, %s, %s)", quote_literal_cstr(name),
             value == nullptr ? "NULL" : quote_literal_cstr(value), local ? "true" : "false"));
}

void ConfirmRecord() {
  g_move.unconfirmed = false;
}

void DoubtRecord() {
  const bool in_function = ActivePortal != nullptr || error_context_stack != nullptr;
  g_move.tied = g_move.tied || g_move.unconfirmed || (g_move.has_calls && in_function);
}

bool BeginsSnapshotRead() {
  return HasMovableBlock() && IsolationUsesXactSnapshot() &&
         g_move.read_only.value_or(DefaultXactReadOnly);
}

bool HasMovableBlock() {
  return IsTransactionBlock() && IsMovable();
}

// A cursor or named portal outlasts its request.
bool QueryAllowsMove() {
  return !HasMovableBlock() || ActivePortal == nullptr || ActivePortal->name[0] == '\0';
}

void TieTransaction() {
  g_move.tied = true;
}

// Nothing has recorded how a chained transaction began.
void EndRecordForMove() {
  const bool chained = g_move.chains && g_move.tied;
  g_move = {};
  g_move.tied = chained;
}

bool ReportResumption() {
  bool possible = false;
  pg::Boundary([&possible] {
    Resumption resumption{"", GetCurrentTransactionStartTimestamp()};
    if (IsAbortedTransactionBlockState() && !IsSubTransaction()) {
      resumption.sql = "BEGIN;";  // the failure has undone all else
      SessionSettings settings;
      CollectSettings(settings);
      resumption.custom_names = settings.custom_names;
    } else if (g_move.begun && !g_move.tied) {
      RecordFirstRead();
      resumption.sql = g_move.sql;
      resumption.only_to_end = !IsMovable();
    }
    // If the request fails before the end, no ROLLBACK TO may go on with another snapshot.
    if (resumption.only_to_end && IsSubTransaction()) {
      resumption.sql.insert(g_move.first_savepoint, "SAVEPOINT pgquorum_move;")
          .append("RELEASE pgquorum_move;");
    }
    const PortalData* unnamed = GetPortalByName("");
    resumption.has_portal =
        unnamed != nullptr && unnamed->status == PORTAL_READY && !unnamed->atEnd;
    resumption.idle_timeout_ms = IdleInTransactionSessionTimeout;
    SendToRouter(ControlBody(Topic::kResume, resumption));
    possible = resumption.possible();
  });
  return possible;
}

// The server sets now() this way for a parallel worker, and asserts that it is one.
void ResumeAt(int64 started_at) {
  const int worker = std::exchange(ParallelWorkerNumber, 0);
  SetParallelStartTimestamps(started_at, GetCurrentStatementStartTimestamp());
  ParallelWorkerNumber = worker;
}

bool ImportRoutedSnapshot(const Node* statement) {
  const char* name = ImportedSnapshot(statement);
  if (name == nullptr || std::ranges::count(std::string_view(name), '-') != 3) {
    return false;
  }
  const char* suffix = strrchr(name, '-');
  if (const uint64_t node = strtoull(suffix + 1, nullptr, 16);
      node != shmem::Attach()->boot.raft_node_id) {
    if (g_purpose && IsReader(*g_purpose)) {
      Report(Topic::kRedirectNode, node);
    }
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("snapshot \"%s\" was exported on another node", name),
                    errhint("Import it through a router's read port.")));
  }
  ImportSnapshot(pnstrdup(name, static_cast<std::size_t>(suffix - name)));
  return true;
}

void WrapSnapshotExport() {
  AroundBuiltin<F_PG_EXPORT_SNAPSHOT, ExportWithNode>();
}

}  // namespace pgquorum::router::server
