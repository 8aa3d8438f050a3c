#include "extension/fusion/standby/copy.h"

#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "access/sysattr.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "commands/copy.h"
#include "commands/copyfrom_internal.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_relation.h"
#include "rewrite/rewriteHandler.h"
#include "utils/acl.h"
#include "utils/rel.h"
#include "utils/rls.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::fusion::server {
namespace {

bool DrawsFromSequence(Node* node) {
  return IsA(node, NextValueExpr);
}

// The option DEFAULT lets the input ask for the default of a column that it has.
bool HasDefaultMarker(const CopyStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, statement->options) {
    if (strcmp(lfirst_node(DefElem, cell)->defname, "default") == 0) {
      return true;
    }
  }
  return false;
}

bool MayCopy(const CopyStmt* statement, Relation rel) {
  const Oid role =
      statement->is_program ? ROLE_PG_EXECUTE_SERVER_PROGRAM : ROLE_PG_READ_SERVER_FILES;
  return (statement->filename == nullptr || has_privs_of_role(GetUserId(), role)) &&
         check_enable_rls(RelationGetRelid(rel), InvalidOid, false) != RLS_ENABLED;
}

ExprState* OnStandby(const ExprState* column_default) {
  Query* query = makeNode(Query);
  query->commandType = CMD_INSERT;
  query->targetList = list_make1(makeTargetEntry(column_default->expr, 1, nullptr, false));
  return ExecInitExpr(linitial_node(TargetEntry, RewriteForStandby(query)->targetList)->expr,
                      nullptr);
}

}  // namespace

bool CopyDrawsFromSequence(Node* statement) {
  if (!IsA(statement, CopyStmt) || !castNode(CopyStmt, statement)->is_from) {
    return false;
  }
  const CopyStmt* copy = castNode(CopyStmt, statement);
  Relation rel = table_openrv(copy->relation, RowExclusiveLock);
  const List* given = CopyGetAttnums(RelationGetDescr(rel), rel, copy->attlist);
  bool draws = false;
  for (int column = 1; column <= RelationGetDescr(rel)->natts && !draws; ++column) {
    draws = !TupleDescAttr(RelationGetDescr(rel), column - 1)->attisdropped &&
            (!list_member_int(given, column) || HasDefaultMarker(copy)) &&
            pg::AnyNode(build_column_default(rel, column), DrawsFromSequence);
  }
  draws = draws && MayCopy(copy, rel);
  table_close(rel, NoLock);
  return draws;
}

void RunCopyWithSequences(PlannedStmt* plan, const char* query, bool /*read_only_tree*/,
                          ProcessUtilityContext /*context*/, ParamListInfo /*params*/,
                          QueryEnvironment* environment, DestReceiver* /*dest*/,
                          QueryCompletion* completion) {
  const CopyStmt* copy = castNode(CopyStmt, plan->utilityStmt);
  if (copy->whereClause != nullptr) {
    RaiseNeedsPrimary("fill an identity column in COPY with WHERE");
  }
  PreventCommandIfParallelMode("COPY FROM");
  ParseState* parse = make_parsestate(nullptr);
  parse->p_sourcetext = query;
  parse->p_queryEnv = environment;
  Relation rel = table_openrv(copy->relation, RowExclusiveLock);
  Bitmapset* columns = nullptr;
  ListCell* cell = nullptr;
  foreach (cell, CopyGetAttnums(RelationGetDescr(rel), rel, copy->attlist)) {
    columns = bms_add_member(columns, lfirst_int(cell) - FirstLowInvalidHeapAttributeNumber);
  }
  compat::RequireInsertPrivilege(
      parse, addRangeTableEntryForRelation(parse, rel, RowExclusiveLock, nullptr, false, false),
      columns);
  CopyFromState state = BeginCopyFrom(parse, rel, nullptr, copy->filename, copy->is_program,
                                      nullptr, copy->attlist, copy->options);
  for (int i = 0; i < state->num_defaults; ++i) {
    ExprState*& column_default = state->defexprs[compat::CopyDefaultIndex(state->defmap, i)];
    column_default = OnStandby(column_default);
  }
  foreach (cell, HasDefaultMarker(copy) ? state->attnumlist : NIL) {
    if (ExprState*& column_default = state->defexprs[lfirst_int(cell) - 1]) {
      column_default = OnStandby(column_default);
    }
  }
  const uint64 rows = CopyFrom(state);
  EndCopyFrom(state);
  table_close(rel, NoLock);
  free_parsestate(parse);
  if (completion != nullptr) {
    SetQueryCompletion(completion, CMDTAG_COPY, rows);
  }
  CommandCounterIncrement();
}

}  // namespace pgquorum::fusion::server
