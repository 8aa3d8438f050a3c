#include "extension/replication/ddl_special_cases.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commands/defrem.h"
#include "commands/prepare.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
}

#include "extension/replication/ddl_no_op.h"
#include "extension/replication/ddl_targets.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/internal_function.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

void CheckExplain(const ExplainStmt* explain) {
  DefElem* analyze = LastOption(explain->options, "analyze");
  Node* inner = IsA(explain->query, Query) ? castNode(Query, explain->query)->utilityStmt : nullptr;
  if (inner != nullptr && IsA(inner, ExecuteStmt)) {  // of a SELECT INTO
    const CachedPlanSource* prepared =
        FetchPreparedStatement(castNode(ExecuteStmt, inner)->name, true)->plansource;
    auto* raw = static_cast<RawStmt*>(copyObjectImpl(prepared->raw_parse_tree));
    inner = parse_analyze_fixedparams(raw, prepared->query_string, prepared->param_types,
                                      prepared->num_params, nullptr)
                ->utilityStmt;
  }
  if (analyze != nullptr && inner != nullptr && defGetBoolean(analyze) && ScopeOf(inner).shared &&
      !WillBeSkipped(inner)) {
    Refuse("EXPLAIN ANALYZE cannot create or refresh an object in a replicated schema",
           "Explain the query alone, or run the statement without EXPLAIN.");
  }
}

// `drops`: DROP OWNED, which also revokes the roles' privileges.
void CheckOwned(List* roles, bool drops) {
  ListCell* cell = nullptr;
  foreach (cell, OidIsValid(pg::FindInternalFunction("shared_object_of", 2)) ? roles : NIL) {
    const Oid role = get_rolespec_oid(lfirst_node(RoleSpec, cell), false);
    const char* object =
        has_privs_of_role(GetUserId(), role)  // or the server refuses
            ? pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.shared_object_of('%u', %s)",
                                          role, drops ? "true" : "false"))
            : nullptr;
    if (object != nullptr) {
      ereport(
          ERROR,
          (errcode(drops ? ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST : ERRCODE_FEATURE_NOT_SUPPORTED),
           errmsg("%s OWNED would change %s at one site", drops ? "DROP" : "REASSIGN", object),
           errdetail("It is in a replicated schema."),
           errhint("Run the statement with system.replicate_ddl().")));
    }
  }
}

}  // namespace

void RefuseIfShared(Node* statement) {
  if (IsA(statement, ExplainStmt)) {
    CheckExplain(castNode(ExplainStmt, statement));
  } else if (IsA(statement, DropOwnedStmt)) {
    CheckOwned(castNode(DropOwnedStmt, statement)->roles, true);
  } else if (IsA(statement, ReassignOwnedStmt)) {
    CheckOwned(castNode(ReassignOwnedStmt, statement)->roles, false);
  } else {
    RefuseUnclassed();
  }
}

void ReplicateNewSchema(Node* statement) {
  const char* name = NewSchemaName(statement);
  if (name == nullptr || XactReadOnly || RecoveryInProgress() ||
      OidIsValid(get_namespace_oid(name, true))) {
    return;  // the server refuses the last three
  }
  if (!OidIsValid(pg::FindInternalFunction("replicate_new_schema", 2))) {
    Refuse("a replicated schema cannot be renamed until all sites are updated",
           "Run ALTER EXTENSION pgquorum UPDATE at every site.");
  }
  pg::AskAsSuperuser(psprintf(
      "SELECT pgquorum_internal.replicate_new_schema(%s, %s)", quote_literal_cstr(name),
      IsA(statement, RenameStmt) ? quote_literal_cstr(castNode(RenameStmt, statement)->subname)
                                 : "NULL"));
}

pg::UtilityCall WithoutTemporaryNames(const pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (!IsA(node, DropStmt)) {
    return call;
  }
  const auto* drop = castNode(DropStmt, node);
  List* others = NamesBesideTemporary(drop);
  if (list_length(others) == list_length(drop->objects)) {
    return call;
  }
  StringInfoData text;
  initStringInfo(&text);
  appendStringInfo(&text, "%s %s", GetCommandTagName(CreateCommandTag(node)),
                   drop->missing_ok ? "IF EXISTS " : "");
  ListCell* cell = nullptr;
  foreach (cell, others) {
    appendStringInfo(&text, "%s%s", foreach_current_index(cell) > 0 ? ", " : "",
                     NameListToQuotedString(lfirst_node(List, cell)));
  }
  appendStringInfoString(&text, drop->behavior == DROP_CASCADE ? " CASCADE" : "");
  pg::UtilityCall shorter = call;
  shorter.query = text.data;
  shorter.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  shorter.statement->stmt_location = 0;
  shorter.statement->stmt_len = text.len;
  return shorter;
}

void MarkClusteredPartitions(const pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  if (!IsA(node, ClusterStmt) || castNode(ClusterStmt, node)->indexname == nullptr ||
      IsInTransactionBlock(call.context == PROCESS_UTILITY_TOPLEVEL)) {
    return;
  }
  const auto* cluster = castNode(ClusterStmt, node);
  const Oid table = RangeVarGetRelid(cluster->relation, NoLock, true);
  const Oid root = get_relname_relid(cluster->indexname, get_rel_namespace(table));
  Scope scope;
  AddRelation(scope, cluster->relation, NoLock);
  if (!scope.shared || get_rel_relkind(root) != RELKIND_PARTITIONED_INDEX ||
      IndexGetRelation(root, true) != table || !compat::OwnsRelation(table)) {
    return;
  }
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(root, NoLock, nullptr)) {
    const Oid index = lfirst_oid(cell);
    const Oid partition = IndexGetRelation(index, false);
    if (get_rel_relkind(index) == RELKIND_INDEX && !get_index_isclustered(index) &&
        compat::OwnsRelation(partition)) {
      pg::RunSchemaChange(
          psprintf("ALTER TABLE %s CLUSTER ON %s",
                   quote_qualified_identifier(get_namespace_name(get_rel_namespace(partition)),
                                              get_rel_name(partition)),
                   quote_identifier(get_rel_name(index))));
    }
  }
}

}  // namespace pgquorum::replication::server::schema_changes
