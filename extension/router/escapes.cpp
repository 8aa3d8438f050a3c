#include "extension/router/escapes.h"

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "catalog/pg_foreign_table.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "commands/proclang.h"
#include "storage/bufmgr.h"
#include "utils/builtins.h"
#include "utils/fmgrtab.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <span>
#include <string_view>

#include "extension/router/commit_marker.h"
#include "extension/modules/entry.h"

namespace pgquorum::router::server::escapes {
namespace {

// These three hold prefixes of C symbols.
constexpr std::string_view kEscapingBuiltins[] = {"be_lo_export",
                                                  "pg_copy_",
                                                  "pg_create_",
                                                  "pg_drop_replication_slot",
                                                  "pg_logical_emit_message",
                                                  "pg_logical_slot_get_",
                                                  "pg_replication_origin_advance",
                                                  "pg_replication_slot_advance"};
constexpr std::string_view kUnreplayableBuiltins[] = {"pg_advisory_", "pg_cancel_backend",
                                                      "pg_export_snapshot", "pg_terminate_backend",
                                                      "pg_try_advisory_"};
// Commands to the cluster and to other sites announce themselves (pgcommon/commit_notes.h).
constexpr std::string_view kEscapingOwnFunctions[] = {
    "pgquorum_fusion_advisory",        "pgquorum_fusion_arbitrate",
    "pgquorum_fusion_backup",          "pgquorum_fusion_cut",
    "pgquorum_fusion_stage",           "pgquorum_pause_writers",
    "pgquorum_set_advisory_lock_value"};
// Their volatile functions act only within the transaction.
constexpr std::string_view kTransactionalLibraries[] = {"autoinc",
                                                        "insert_username",
                                                        "lo",
                                                        "moddatetime",
                                                        "pg_stat_statements",
                                                        "pgcrypto",
                                                        "pgquorum",
                                                        "pgquorum_crdt_types",
                                                        "pgquorum_fusion",
                                                        "pgquorum_publication",
                                                        "pgquorum_replication",
                                                        "pgquorum_replication_hooks",
                                                        "plpgsql",
                                                        "refint",
                                                        "uuid-ossp"};

bool HasPrefix(std::string_view name, std::span<const std::string_view> prefixes) {
  return std::ranges::any_of(prefixes, [name](auto prefix) { return name.starts_with(prefix); });
}

bool IsTrusted(Oid language) {
  HeapTuple row = SearchSysCache1(LANGOID, ObjectIdGetDatum(language));
  if (!HeapTupleIsValid(row)) {
    return true;  // nothing will run
  }
  const bool trusted = reinterpret_cast<Form_pg_language>(GETSTRUCT(row))->lanpltrusted;
  ReleaseSysCache(row);
  return trusted;
}

char* TextOf(HeapTuple function, AttrNumber column) {
  bool null = false;
  const Datum value = SysCacheGetAttr(PROCOID, function, column, &null);
  return null ? pstrdup("") : TextDatumGetCString(value);
}

// The server calls these for itself, and their authors rarely declare a volatility.
bool IsSupportFunction(const FormData_pg_proc& function) {
  const std::span<const Oid> arguments(function.proargtypes.values,
                                       static_cast<std::size_t>(function.pronargs));
  return function.prorettype == FDW_HANDLEROID || std::ranges::count(arguments, INTERNALOID) != 0;
}

bool EscapesInC(HeapTuple function) {
  char* path = TextOf(function, Anum_pg_proc_probin);
  char* symbol = TextOf(function, Anum_pg_proc_prosrc);
  const char* slash = strrchr(path, '/');
  std::string_view library = slash == nullptr ? path : slash + 1;
  if (const char* module = library == "pgquorum" ? modules::LibraryOf(symbol) : nullptr) {
    library = module;
  }
  const bool escapes = std::ranges::count(kTransactionalLibraries, library) == 0 ||
                       HasPrefix(symbol, kEscapingOwnFunctions);
  pfree(path);
  pfree(symbol);
  return escapes;
}

bool HasForeignChild(Oid table) {
  Relation catalog = table_open(ForeignTableRelationId, AccessShareLock);
  const bool any_foreign_table = RelationGetNumberOfBlocks(catalog) > 0;
  table_close(catalog, AccessShareLock);
  List* children = any_foreign_table ? find_all_inheritors(table, NoLock, nullptr) : NIL;
  bool found = false;
  for (int i = 0; i < list_length(children) && !found; ++i) {
    found = get_rel_relkind(list_nth_oid(children, i)) == RELKIND_FOREIGN_TABLE;
  }
  list_free(children);
  return found;
}

bool IsUntrustedBlock(const DoStmt& block) {
  for (int i = 0; i < list_length(block.args); ++i) {
    DefElem* option = list_nth_node(DefElem, block.args, i);
    if (strcmp(option->defname, "language") == 0) {
      return !IsTrusted(get_language_oid(defGetString(option), true));
    }
  }
  return false;
}

bool Escapes(Node* statement) {
  switch (nodeTag(statement)) {
    case T_TransactionStmt:
      return castNode(TransactionStmt, statement)->kind == TRANS_STMT_COMMIT_PREPARED ||
             castNode(TransactionStmt, statement)->kind == TRANS_STMT_ROLLBACK_PREPARED;
    case T_CopyStmt: {
      const CopyStmt& copy = *castNode(CopyStmt, statement);
      return copy.is_program || (!copy.is_from && copy.filename != nullptr);
    }
    case T_DoStmt:
      return IsUntrustedBlock(*castNode(DoStmt, statement));
    case T_AlterSubscriptionStmt:
    case T_AlterSystemStmt:
    case T_CreateSubscriptionStmt:
    case T_CreateTableSpaceStmt:
    case T_DropdbStmt:
    case T_DropSubscriptionStmt:
    case T_DropTableSpaceStmt:
      return true;
    default:
      return false;
  }
}

}  // namespace

// Foreign keys lock FOR KEY SHARE, which keeps no other worker from a job.
void CheckQuery(const PlannedStmt* plan) {
  for (int i = 0; i < list_length(plan->rowMarks); ++i) {
    if (list_nth_node(PlanRowMark, plan->rowMarks, i)->strength > LCS_FORKEYSHARE) {
      ForbidReplay();
    }
  }
}

void CheckUtility(Node* statement) {
  if (IsA(statement, NotifyStmt)) {
    NoteNotify();
  } else if (IsA(statement, LockStmt)) {
    ForbidReplay();
  } else if (Escapes(statement)) {
    AnnounceEscape();
  }
}

void CheckTableWrite(Oid table) {
  HeapTuple row = HasEscaped() ? nullptr : SearchSysCache1(RELOID, ObjectIdGetDatum(table));
  if (!HeapTupleIsValid(row)) {
    return;
  }
  const auto* relation = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
  const bool foreign = relation->relkind == RELKIND_FOREIGN_TABLE;
  const bool has_children = relation->relhassubclass;
  ReleaseSysCache(row);
  if (foreign || (has_children && HasForeignChild(table))) {
    AnnounceEscape();
  }
}

void CheckBuiltinFunction(Oid function) {
  if (function > fmgr_last_builtin_oid ||
      fmgr_builtin_oid_index[function] == InvalidOidBuiltinMapping) {
    return;
  }
  const std::string_view symbol = fmgr_builtins[fmgr_builtin_oid_index[function]].funcName;
  if (!symbol.starts_with("pg_") && !symbol.starts_with("be_")) {
    return;
  }
  if (symbol == "pg_notify") {
    NoteNotify();
  } else if (HasPrefix(symbol, kEscapingBuiltins)) {
    AnnounceEscape();
  } else if (HasPrefix(symbol, kUnreplayableBuiltins)) {
    ForbidReplay();
  }
}

bool MayEscape(Oid function) {
  HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (!HeapTupleIsValid(row)) {
    return false;
  }
  const auto& form = *reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
  const bool escapes =
      form.prolang == ClanguageId
          ? form.provolatile == PROVOLATILE_VOLATILE && !IsSupportFunction(form) && EscapesInC(row)
          : form.prolang != INTERNALlanguageId && !IsTrusted(form.prolang);
  ReleaseSysCache(row);
  return escapes;
}

void CheckCall(const FmgrInfo* function) {
  if (!HasEscaped() && MayEscape(function->fn_oid)) {
    AnnounceEscape();
  }
}

}  // namespace pgquorum::router::server::escapes
