#include "extension/replication/seed_values.h"

extern "C" {
#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "parser/parse_coerce.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include <array>

#include "extension/replication/ddl_targets.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/internal_function.h"
#include "pgcommon/sequence_state.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::replication::server::seed_values {

namespace {

constexpr std::array<pg::Replacement, 1> kNextval = {{{F_NEXTVAL, "nextval"}}};

// False for a sequence in ordinary use, whose plans so stay as they are.
bool MayGiveSeeds(Oid sequence) {
  Relation relation = try_relation_open(sequence, AccessShareLock);
  if (relation == nullptr) {
    return false;
  }
  // One that this transaction has created or altered is spread at the commit, and plans last.
  const bool may = relation->rd_rel->relkind == RELKIND_SEQUENCE &&
                   relation->rd_rel->relpersistence != RELPERSISTENCE_TEMP &&
                   (CheckRelationLockedByMe(relation, ShareRowExclusiveLock, true) ||
                    (pg::MayBeSpread(sequence) && pg::IsAtRest(pg::ReadSequenceState(relation))));
  relation_close(relation, AccessShareLock);
  return may;
}

bool MayDrawSeed(Node* node) {
  if (IsA(node, NextValueExpr)) {
    return MayGiveSeeds(castNode(NextValueExpr, node)->seqid);
  }
  if (!IsA(node, FuncExpr) || castNode(FuncExpr, node)->funcid != F_NEXTVAL) {
    return false;
  }
  auto* name = static_cast<Node*>(linitial(castNode(FuncExpr, node)->args));
  return !IsA(name, Const) || MayGiveSeeds(DatumGetObjectId(castNode(Const, name)->constvalue));
}

// `function` checks no privilege. Its argument is of type internal, so SQL cannot call it.
// The constant is a regclass, which EXPLAIN can print.
Node* ReplaceIdentities(Node* node, void* function) {
  if (node != nullptr && IsA(node, Query)) {
    return reinterpret_cast<Node*>(
        query_tree_mutator(castNode(Query, node), compat::Walker(ReplaceIdentities), function, 0));
  }
  if (node == nullptr || !IsA(node, NextValueExpr)) {
    return expression_tree_mutator(node, compat::Walker(ReplaceIdentities), function);
  }
  const auto* identity = castNode(NextValueExpr, node);
  Const* sequence = makeConst(REGCLASSOID, -1, InvalidOid, sizeof(Oid),
                              ObjectIdGetDatum(identity->seqid), false, true);
  FuncExpr* call = makeFuncExpr(*static_cast<Oid*>(function), INT8OID, list_make1(sequence),
                                InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
  return coerce_to_target_type(nullptr, reinterpret_cast<Node*>(call), INT8OID, identity->typeId,
                               -1, COERCION_ASSIGNMENT, COERCE_IMPLICIT_CAST, -1);
}

void BeforeAlterSequence(const AlterSeqStmt* alter) {
  const bool only_owned_by =
      list_length(alter->options) == 1 &&
      strcmp(linitial_node(DefElem, alter->options)->defname, "owned_by") == 0;
  const Oid sequence = RangeVarGetRelid(alter->sequence, NoLock, true);
  if (!only_owned_by && pg::MayBeSpread(sequence) && compat::OwnsRelation(sequence) &&
      OidIsValid(pg::FindInternalFunction("before_alter_sequence", 1))) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.before_alter_sequence('%u')", sequence));
    CommandCounterIncrement();
  }
}

// These alter their sequences when the table is half changed, and cannot be read.
void BeforeAlterIdentities(const AlterTableStmt* alter) {
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    const auto* command = lfirst_node(AlterTableCmd, cell);
    const Oid table = command->subtype == AT_SetIdentity
                          ? RangeVarGetRelid(alter->relation, NoLock, true)
                          : InvalidOid;
    if (OidIsValid(table) && compat::OwnsRelation(table) &&
        OidIsValid(pg::FindInternalFunction("before_alter_identity", 2))) {
      pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.before_alter_identity('%u', %s)", table,
                                  quote_literal_cstr(command->name)));
      CommandCounterIncrement();
    }
  }
}

// COPY plans no query. A column that it fills from a sequence is one that its list leaves out.
void BeforeCopyFrom(const CopyStmt* copy) {
  const Oid table = RangeVarGetRelid(copy->relation, NoLock, true);
  if (!OidIsValid(table) || !hooks::replicated_ddl::IsReplicated(table) ||
      !compat::OwnsRelation(table) || !OidIsValid(pg::FindInternalFunction("before_copy", 2))) {
    return;
  }
  StringInfoData columns;
  initStringInfo(&columns);
  for (int i = 0; i < list_length(copy->attlist); ++i) {
    appendStringInfo(&columns, ", %s", quote_literal_cstr(strVal(list_nth(copy->attlist, i))));
  }
  pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.before_copy('%u', ARRAY[''%s])", table, columns.data));
}

// The tables of a site from which LIKE copies identity columns.
List* IdentitySources(const CreateStmt* create) {
  List* sources = NIL;
  ListCell* cell = nullptr;
  foreach (cell, create->tableElts) {
    const auto* like = static_cast<TableLikeClause*>(lfirst(cell));
    if (IsA(like, TableLikeClause) && (like->options & CREATE_TABLE_LIKE_IDENTITY) != 0 &&
        !XactReadOnly && OidIsValid(pg::FindInternalFunction("after_like", 2)) &&
        schema_changes::IsInGroup()) {
      sources = lappend_oid(sources, RangeVarGetRelid(like->relation, NoLock, true));
    }
  }
  return sources;
}

void CreateTableLike(const pg::UtilityCall& call, hooks::RunUtility execute, List* sources) {
  const RangeVar* name = castNode(CreateStmt, call.statement->utilityStmt)->relation;
  const Oid schema = RangeVarGetCreationNamespace(name);
  const bool existed = OidIsValid(get_relname_relid(name->relname, schema));
  execute(call);
  CommandCounterIncrement();
  ListCell* cell = nullptr;
  foreach (cell, existed ? NIL : sources) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.after_like('%u', '%u')", lfirst_oid(cell),
                                get_relname_relid(name->relname, schema)));
  }
}

}  // namespace

Query* ReplaceDraws(Query* query) {
  if (RecoveryInProgress() || !pg::AnyNode(reinterpret_cast<Node*>(query), MayDrawSeed)) {
    return query;
  }
  Oid function = pg::FindInternalFunction("next_identity", 1);
  if (!OidIsValid(function) || !schema_changes::IsInGroup()) {
    return query;
  }
  pg::CallInternalFunctions(query, kNextval);
  return castNode(Query, ReplaceIdentities(reinterpret_cast<Node*>(query), &function));
}

void RunStatement(const pg::UtilityCall& call, hooks::RunUtility execute) {
  Node* node = call.statement->utilityStmt;
  if (List* sources = IsA(node, CreateStmt) ? IdentitySources(castNode(CreateStmt, node)) : NIL) {
    CreateTableLike(call, execute, sources);
    return;
  }
  if (IsA(node, AlterSeqStmt)) {
    BeforeAlterSequence(castNode(AlterSeqStmt, node));
  } else if (IsA(node, AlterTableStmt)) {
    BeforeAlterIdentities(castNode(AlterTableStmt, node));
  } else if (IsA(node, CopyStmt) && castNode(CopyStmt, node)->is_from &&
             castNode(CopyStmt, node)->attlist != NIL) {
    BeforeCopyFrom(castNode(CopyStmt, node));
  }
  execute(call);
}

}  // namespace pgquorum::replication::server::seed_values
