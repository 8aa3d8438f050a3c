#include "extension/replication/invalid_index.h"

#include <string_view>

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_index.h"
#include "commands/tablecmds.h"
#include "parser/parse_utilcmd.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/syscache.h"
}

#include "extension/replication/ddl_targets.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat_ddl.h"
#include "pgcommon/internal_function.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

// An older release takes the statement as it is, and refuses it in a transaction.
// describe_invalid_indexes() writes the mark too.
constexpr char kFailedBuildMark[] = "/* failed build */ ";

void MarkInvalid(Oid table, Oid index) {
  CommandCounterIncrement();
  Relation catalog = table_open(IndexRelationId, RowExclusiveLock);
  HeapTuple row = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));
  auto* form = reinterpret_cast<Form_pg_index>(GETSTRUCT(row));
  form->indisvalid = false;
  form->indisready = false;
  CatalogTupleUpdate(catalog, &row->t_self, row);
  table_close(catalog, RowExclusiveLock);
  CacheInvalidateRelcacheByRelid(table);
  CommandCounterIncrement();
}

void CheckReindex(const ReindexStmt* reindex) {
  DefElem* concurrently = LastOption(reindex->params, "concurrently");
  const bool skips_invalid = reindex->kind != REINDEX_OBJECT_INDEX && concurrently != nullptr &&
                             defGetBoolean(concurrently);
  if (skips_invalid || reindex->kind == REINDEX_OBJECT_SYSTEM) {
    return;
  }
  const char* relation = reindex->relation != nullptr
                             ? psprintf("'%u'", RangeVarGetRelid(reindex->relation, NoLock, true))
                             : "NULL";
  const char* schema = reindex->kind == REINDEX_OBJECT_SCHEMA
                           ? psprintf("'%u'", get_namespace_oid(reindex->name, true))
                           : "NULL";
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.check_reindex(%s, %s)", relation, schema));
}

}  // namespace

bool IsFailedBuild(const ErrorData& error) {
  const int category = ERRCODE_TO_CATEGORY(error.sqlerrcode);
  return category == ERRCODE_DATA_EXCEPTION || category == ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION ||
         category == ERRCODE_PROGRAM_LIMIT_EXCEEDED || category == ERRCODE_PLPGSQL_ERROR;
}

const char* AsFailedBuild(const char* statement) {
  return psprintf("%s%s", kFailedBuildMark, statement);
}

bool RunIfFailedBuild(const pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (!IsA(node, IndexStmt) || !castNode(IndexStmt, node)->concurrent ||
      call.context == PROCESS_UTILITY_TOPLEVEL ||
      !std::string_view(call.query).starts_with(kFailedBuildMark)) {
    return false;
  }
  auto* statement = static_cast<IndexStmt*>(copyObjectImpl(node));
  statement->concurrent = false;
  statement->relation->inh = false;  // partitions would get valid indexes without a build
  const Oid table = RangeVarGetRelidExtended(statement->relation, ShareLock, 0,
                                             RangeVarCallbackOwnsRelation, nullptr);
  const Oid index =
      compat::DefineIndexWithoutBuild(table, transformIndexStmt(table, statement, call.query));
  if (OidIsValid(index)) {
    MarkInvalid(table, index);
  }
  return true;
}

bool RebuildsIndexes(Node* statement) {
  return IsA(statement, VacuumStmt)
             ? LastOption(castNode(VacuumStmt, statement)->options, "full") != nullptr
             : IsA(statement, ReindexStmt) || IsA(statement, TruncateStmt) ||
                   IsA(statement, ClusterStmt);
}

void RunRebuild(const pg::UtilityCall& call, hooks::RunUtility execute) {
  const bool in_group = pg::IsInstalled() && IsInGroup() &&
                        OidIsValid(pg::FindInternalFunction("invalid_indexes", 0));
  const char* invalid =
      in_group ? pg::AskAsSuperuser("SELECT pgquorum_internal.invalid_indexes()") : nullptr;
  if (Node* node = call.statement->utilityStmt; invalid != nullptr && IsA(node, ReindexStmt)) {
    CheckReindex(castNode(ReindexStmt, node));
  }
  execute(call);
  if (invalid != nullptr) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.share_rebuilt_indexes(%s, %s)",
                                quote_literal_cstr(invalid),
                                quote_literal_cstr(GetConfigOption("search_path", false, false))));
  }
}

}  // namespace pgquorum::replication::server::schema_changes
