#include "bgworkers/replication/publication/published_table.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_publication.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_executor.h"

namespace pgquorum::replication::publication {

namespace {

Oid ViewOf(Oid publication, Oid table) {
  char name[NAMEDATALEN];
  snprintf(name, sizeof(name), kViewName, publication, table);
  return get_relname_relid(name, get_namespace_oid("pgquorum_internal", false));
}

// A partition's rows are published as those of the table that has a view.
void FindView(PublishedTable& published, Oid publication, Relation relation) {
  published.table = RelationGetRelid(relation);
  published.view = ViewOf(publication, published.table);
  if (OidIsValid(published.view) || !relation->rd_rel->relispartition) {
    return;
  }
  ListCell* cell = nullptr;
  foreach (cell, get_partition_ancestors(RelationGetRelid(relation))) {
    published.table = lfirst_oid(cell);
    published.view = ViewOf(publication, published.table);
    if (OidIsValid(published.view)) {
      return;
    }
  }
}

// A domain's checks are its owner's code, which must not run as the view's owner or the subscriber.
Node* WithoutDomainChecks(Node* node, void* context) {
  if (node == nullptr) {
    return nullptr;
  }
  auto* mutator = compat::Walker(WithoutDomainChecks);
  node = expression_tree_mutator(node, mutator, context);
  if (!IsA(node, CoerceToDomain)) {
    return node;
  }
  const auto* cast = reinterpret_cast<const CoerceToDomain*>(node);
  return reinterpret_cast<Node*>(makeRelabelType(cast->arg, cast->resulttype, cast->resulttypmod,
                                                 cast->resultcollid, COERCE_IMPLICIT_CAST));
}

Node* ForDecodedRows(Node* expression, Oid table) {
  Relation relation = RelationIdGetRelation(table);
  expression = compat::ExpandVirtualColumns(expression, relation);
  RelationClose(relation);
  return WithoutDomainChecks(expression, nullptr);
}

void PrepareColumn(PublishedColumn& column, const TargetEntry* target, bool key, EState* state) {
  auto* expression = reinterpret_cast<Node*>(target->expr);
  column.name = pstrdup(target->resname);
  column.type = exprType(expression);
  column.modifier = exprTypmod(expression);
  column.key = key;
  column.value = ExecPrepareExpr(target->expr, state);
  bool varlena = false;
  getTypeOutputInfo(column.type, &column.text_output, &varlena);
  getTypeBinaryOutputInfo(column.type, &column.binary_output, &varlena);
}

// The first column of the view is a constant: letters of operations, a slash, and for each further
// column 1 if it belongs to the key.
void PrepareColumns(PublishedTable& published, const Query* query) {
  auto* first = static_cast<TargetEntry*>(linitial(query->targetList));
  if (!IsA(first->expr, Const)) {
    elog(ERROR, "view %u does not belong to a publication", published.view);
  }
  published.operations =
      TextDatumGetCString(reinterpret_cast<const Const*>(first->expr)->constvalue);
  const char* keys = strchr(published.operations, '/');
  int count = list_length(query->targetList) - 1;
  if (keys == nullptr || strlen(keys + 1) != static_cast<Size>(count)) {
    elog(ERROR, "view %u does not belong to a publication", published.view);
  }
  published.columns = static_cast<PublishedColumn*>(
      palloc0(sizeof(PublishedColumn) * static_cast<Size>(Max(count, 1))));
  for (int i = 0; i < count; ++i) {
    PrepareColumn(published.columns[i],
                  static_cast<TargetEntry*>(list_nth(query->targetList, i + 1)), keys[1 + i] == '1',
                  published.execution);
  }
  published.column_count = count;
}

void PrepareRows(PublishedTable& published, Relation relation) {
  Relation table = RelationIdGetRelation(published.table);
  published.schema = get_namespace_name(RelationGetNamespace(table));
  published.name = pstrdup(RelationGetRelationName(table));
  published.descriptor = CreateTupleDescCopyConstr(RelationGetDescr(table));
  published.from_partition =
      published.table == RelationGetRelid(relation)
          ? nullptr
          : convert_tuples_by_name(CreateTupleDescCopyConstr(RelationGetDescr(relation)),
                                   published.descriptor);
  RelationClose(table);
  published.old_row = MakeSingleTupleTableSlot(published.descriptor, &TTSOpsVirtual);
  published.new_row = MakeSingleTupleTableSlot(published.descriptor, &TTSOpsVirtual);
}

}  // namespace

Oid PublicationId(const char* name) {
  Oid id = get_publication_oid(name, false);
  const Oid table =
      get_relname_relid("published_key", get_namespace_oid("pgquorum_internal", false));
  const AttrNumber name_column = get_attnum(table, "name");
  if (name_column == InvalidAttrNumber) {  // before ALTER EXTENSION UPDATE
    return id;
  }
  Relation keys = table_open(table, AccessShareLock);
  ScanKeyData wanted;
  ScanKeyInit(&wanted, name_column, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(name));
  SysScanDesc scan = systable_beginscan(keys, InvalidOid, false, nullptr, 1, &wanted);
  if (HeapTuple row = systable_getnext(scan)) {
    bool is_null = false;
    id = DatumGetObjectId(
        heap_getattr(row, get_attnum(table, "publication"), RelationGetDescr(keys), &is_null));
  }
  systable_endscan(scan);
  table_close(keys, AccessShareLock);
  return id;
}

void Prepare(PublishedTable& published, Oid publication, Relation relation) {
  FindView(published, publication, relation);
  if (!OidIsValid(published.view)) {
    return;
  }
  PrepareRows(published, relation);
  Relation view = RelationIdGetRelation(published.view);
  auto* query = static_cast<Query*>(copyObjectImpl(get_view_query(view)));
  query->targetList = reinterpret_cast<List*>(
      ForDecodedRows(reinterpret_cast<Node*>(query->targetList), published.table));
  published.execution = CreateExecutorState();
  // Functions are called as the view's owner: subscribers may not ask for hashes of their choice.
  Oid user = InvalidOid;
  int security = 0;
  GetUserIdAndSecContext(&user, &security);
  SetUserIdAndSecContext(view->rd_rel->relowner, security | SECURITY_LOCAL_USERID_CHANGE);
  RelationClose(view);
  PrepareColumns(published, query);
  Node* condition = ForDecodedRows(query->jointree->quals, published.table);
  published.filter = condition == nullptr
                         ? nullptr
                         : ExecPrepareExpr(reinterpret_cast<Expr*>(condition), published.execution);
  SetUserIdAndSecContext(user, security);
}

bool Sends(const PublishedTable& published, char operation) {
  const char* found = strchr(published.operations, operation);
  return found != nullptr && found < strchr(published.operations, '/');
}

void Fill(const PublishedTable& published, HeapTuple row, TupleTableSlot* old,
          TupleTableSlot* out) {
  if (published.from_partition != nullptr) {
    row = execute_attr_map_tuple(row, published.from_partition);
  }
  ExecClearTuple(out);
  heap_deform_tuple(row, published.descriptor, out->tts_values, out->tts_isnull);
  for (int i = 0; i < published.descriptor->natts; ++i) {
    // What an update did not touch and is stored out of line is in the old row alone.
    if (!out->tts_isnull[i] && TupleDescAttr(published.descriptor, i)->attlen == -1 &&
        VARATT_IS_EXTERNAL_ONDISK(DatumGetPointer(out->tts_values[i]))) {
      if (old == nullptr) {
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("a change of published table \"%s\" is incomplete in WAL", published.name),
                 errhint("Its REPLICA IDENTITY must be FULL.")));
      }
      out->tts_values[i] = old->tts_values[i];
      out->tts_isnull[i] = old->tts_isnull[i];
    }
  }
  ExecStoreVirtualTuple(out);
}

bool Matches(const PublishedTable& published, TupleTableSlot* row) {
  if (published.filter == nullptr) {
    return true;
  }
  ExprContext* context = GetPerTupleExprContext(published.execution);
  context->ecxt_scantuple = row;
  bool is_null = false;
  Datum result = ExecEvalExprSwitchContext(published.filter, context, &is_null);
  return !is_null && DatumGetBool(result);
}

}  // namespace pgquorum::replication::publication
