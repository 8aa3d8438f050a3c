#include "extension/router/routing_rules.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "utils/lsyscache.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "commands/defrem.h"
#include "commands/proclang.h"
#include "nodes/plannodes.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
#include "utils/varlena.h"
}

#include <algorithm>
#include <array>
#include <string_view>

#include "pgcommon/guc.h"

namespace pgquorum::router::server {
namespace {

// Volatile, but as good on one node as on another.
constexpr std::array<std::string_view, 7> kHarmlessFunctions = {
    "clock_timestamp", "gen_random_uuid", "pg_sleep", "random", "timeofday", "system", "bernoulli"};

// Volatile, but their effects follow a client to another instance.
constexpr std::array<std::string_view, 4> kCarriedFunctions = {"currval", "lastval", "nextval",
                                                               "set_config"};

// By which a coordinating standby finds its primary.
constexpr std::string_view kPrimaryLookup = "block_sources";

// Their volatile functions keep variables, or change the user, for the session.
constexpr std::array<std::string_view, 5> kStatefulLibraries = {"hypopg", "orafce", "pg_variables",
                                                                "session_variable", "set_user"};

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
  return name.starts_with("dblink_connect") || name == "isn_weak";
}

// They keep state, act outside the transaction, or fail with errors that a handler could swallow.
// pg_dump leaves out unlogged rows if it is told that the server is in recovery.
bool IsUnfitForInstance(std::string_view name) {
  return name.find("advisory") != std::string_view::npos || name.starts_with("dblink") ||
         name.starts_with("lo_") || name == "txid_current" || name == "pg_current_xact_id" ||
         name == "pg_is_in_recovery" || name == "pg_export_snapshot";
}

// Stable built-in functions that give another answer on a standby, or may fail there at a late row.
bool DependsOnNode(std::string_view name) {
  return name.starts_with("pg_stat_get_") || name.find("_to_xml") != std::string_view::npos ||
         name == "pg_backend_pid" || name == "pg_current_xact_id" ||
         name == "pg_show_all_settings" || name == "txid_current";
}

bool IsOfStatefulLibrary(HeapTuple function) {
  bool null = false;
  const Datum file = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_probin, &null);
  const std::string_view path = null ? "" : TextDatumGetCString(file);
  return std::ranges::count(kStatefulLibraries, path.substr(path.rfind('/') + 1)) != 0;
}

}  // namespace

FunctionTraits TraitsOf(Oid function) {
  HeapTuple tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (!HeapTupleIsValid(tuple)) {
    return {};
  }
  const auto* row = reinterpret_cast<Form_pg_proc>(GETSTRUCT(tuple));
  const std::string_view name = NameStr(row->proname);
  const bool built_in = function < FirstNormalObjectId;
  const bool is_volatile = row->provolatile == PROVOLATILE_VOLATILE;
  const bool compiled =
      built_in || row->prolang == ClanguageId || row->prolang == INTERNALlanguageId;
  const auto is_among = [&](const auto& names) {
    return built_in && std::ranges::count(names, name) != 0;
  };
  const FunctionTraits traits{
      !KeepsNoState(row->prolang) || IsPinFunction(name) ||
          (is_volatile && IsOfStatefulLibrary(tuple)),
      is_volatile ? !is_among(kHarmlessFunctions) : built_in && DependsOnNode(name),
      IsUnfitForInstance(name),
      !compiled,
      row->provolatile == PROVOLATILE_IMMUTABLE,
      is_volatile && compiled && name != kPrimaryLookup && !is_among(kHarmlessFunctions) &&
          !is_among(kCarriedFunctions),
      built_in && is_volatile && name.starts_with("pg_") && function != F_PG_NOTIFY};
  ReleaseSysCache(tuple);
  return traits;
}

bool TakesSessionLock(Oid function) {
  constexpr std::array<Oid, 8> kLocks = {F_PG_ADVISORY_LOCK_INT8,
                                         F_PG_ADVISORY_LOCK_INT4_INT4,
                                         F_PG_ADVISORY_LOCK_SHARED_INT8,
                                         F_PG_ADVISORY_LOCK_SHARED_INT4_INT4,
                                         F_PG_TRY_ADVISORY_LOCK_INT8,
                                         F_PG_TRY_ADVISORY_LOCK_INT4_INT4,
                                         F_PG_TRY_ADVISORY_LOCK_SHARED_INT8,
                                         F_PG_TRY_ADVISORY_LOCK_SHARED_INT4_INT4};
  return std::ranges::count(kLocks, function) != 0;
}

// A replication slot may be temporary.
bool IsStatefulBuiltin(Oid function) {
  constexpr std::array<Oid, 10> kStateful = {F_SETSEED,
                                             F_PG_BACKUP_START,
                                             F_PG_REPLICATION_ORIGIN_SESSION_SETUP,
                                             F_PG_CREATE_LOGICAL_REPLICATION_SLOT,
                                             F_PG_CREATE_PHYSICAL_REPLICATION_SLOT,
                                             F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME,
                                             F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL,
                                             F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL_NAME,
                                             F_PG_COPY_PHYSICAL_REPLICATION_SLOT_NAME_NAME,
                                             F_PG_COPY_PHYSICAL_REPLICATION_SLOT_NAME_NAME_BOOL};
  return std::ranges::count(kStateful, function) != 0;
}

bool ReadsWhatDiffersOnStandby(const PlannedStmt* plan) {
  for (int i = 0; i < list_length(plan->rtable); ++i) {
    const char kind = list_nth_node(RangeTblEntry, plan->rtable, i)->relkind;
    if (kind == RELKIND_FOREIGN_TABLE || kind == RELKIND_SEQUENCE) {
      return true;
    }
  }
  return false;
}

const char* PassingPinOf(const Node* statement) {
  const bool holds =
      IsA(statement, DeclareCursorStmt) &&
      (reinterpret_cast<const DeclareCursorStmt*>(statement)->options & CURSOR_OPT_HOLD) != 0;
  return holds ? "a cursor WITH HOLD" : IsA(statement, PrepareStmt) ? "PREPARE" : nullptr;
}

const char* LastingPinOf(Node* statement) {
  const List* options = IsA(statement, DoStmt) ? castNode(DoStmt, statement)->args : NIL;
  for (int i = 0; i < list_length(options); ++i) {
    DefElem* option = list_nth_node(DefElem, options, i);
    if (strcmp(option->defname, "language") == 0 &&
        !KeepsNoState(get_language_oid(defGetString(option), true))) {
      return "a procedural language";
    }
  }
  return IsA(statement, LoadStmt) ? "LOAD" : nullptr;
}

bool RunsOnStandby(const Node* statement) {
  switch (nodeTag(statement)) {
    case T_TransactionStmt:
      return reinterpret_cast<const TransactionStmt*>(statement)->kind < TRANS_STMT_PREPARE;
    case T_CopyStmt: {
      // No plan refuses an unlogged table here.
      const auto* copy = reinterpret_cast<const CopyStmt*>(statement);
      const Oid table =
          copy->relation == nullptr ? InvalidOid : RangeVarGetRelid(copy->relation, NoLock, true);
      return copy->filename == nullptr &&
             (!OidIsValid(table) || get_rel_persistence(table) == RELPERSISTENCE_PERMANENT);
    }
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

bool IsTransparent(const Node* statement) {
  return IsA(statement, CallStmt) || IsA(statement, CopyStmt) || IsA(statement, DeallocateStmt) ||
         IsA(statement, DoStmt) || IsA(statement, ExplainStmt) || IsA(statement, VariableShowStmt);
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

const char* ExecutedStatement(Node* statement) {
  switch (statement == nullptr ? T_Invalid : nodeTag(statement)) {
    case T_Query:
      return ExecutedStatement(castNode(Query, statement)->utilityStmt);
    case T_ExplainStmt:
      return ExecutedStatement(castNode(ExplainStmt, statement)->query);
    case T_CreateTableAsStmt:
      return ExecutedStatement(castNode(CreateTableAsStmt, statement)->query);
    case T_ExecuteStmt:
      return castNode(ExecuteStmt, statement)->name;
    default:
      return nullptr;
  }
}

}  // namespace pgquorum::router::server
