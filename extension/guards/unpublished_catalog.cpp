#include "extension/guards/unpublished_catalog.h"

extern "C" {
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/extension.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "replication/logical.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
}

#include "pgcommon/internal_function.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::guards::unpublished_catalog {
namespace {

LogicalDecodeChangeCB g_pgoutput_change = nullptr;

bool IsExtensionTable(Oid table, Oid schema) {
  if (schema != get_namespace_oid("pgquorum_internal", true) &&
      schema != get_namespace_oid("system", true)) {
    return false;
  }
  const Oid extension = getExtensionOfObject(RelationRelationId, table);
  return OidIsValid(extension) && extension == get_extension_oid("pgquorum", true);
}

void PublishUserChange(LogicalDecodingContext* context, ReorderBufferTXN* transaction,
                       Relation table, ReorderBufferChange* change) {
  pg::Entry([&] {
    if (!IsExtensionTable(RelationGetRelid(table), RelationGetNamespace(table))) {
      g_pgoutput_change(context, transaction, table, change);
    }
  });
}

// Our function declares no columns, because they differ between versions and pg_upgrade keeps it.
void ListResultColumns(RangeTblFunction* source) {
  TupleDesc columns = get_expr_result_tupdesc(source->funcexpr, false);
  for (int i = 0; i < columns->natts; ++i) {
    const FormData_pg_attribute* column = TupleDescAttr(columns, i);
    source->funccolnames =
        lappend(source->funccolnames, makeString(pstrdup(NameStr(column->attname))));
    source->funccoltypes = lappend_oid(source->funccoltypes, column->atttypid);
    source->funccoltypmods = lappend_int(source->funccoltypmods, column->atttypmod);
    source->funccolcollations = lappend_oid(source->funccolcollations, column->attcollation);
  }
}

// Most statements name only tables, and are not walked.
bool MayCallSetFunction(const Query& query) {
  for (int i = 0; i < list_length(query.rtable); ++i) {
    if (list_nth_node(RangeTblEntry, query.rtable, i)->rtekind != RTE_RELATION) {
      return true;
    }
  }
  return query.hasTargetSRFs || query.hasSubLinks || query.cteList != NIL;
}

}  // namespace

void HideTables(Query* query) {
  if (!MayCallSetFunction(*query)) {
    return;
  }
  pg::AnyNode(reinterpret_cast<Node*>(query), [](Node* node) {
    Node* call = IsA(node, RangeTblFunction) ? castNode(RangeTblFunction, node)->funcexpr : node;
    if (!IsA(call, FuncExpr) || castNode(FuncExpr, call)->funcid != F_PG_GET_PUBLICATION_TABLES) {
      return false;
    }
    if (const Oid filtered = pg::FindInternalFunction("publication_tables", 1)) {
      if (call != node) {
        ListResultColumns(castNode(RangeTblFunction, node));
      }
      castNode(FuncExpr, call)->funcid = filtered;
    }
    return false;
  });
}

void HideChanges(LogicalDecodingContext* context) {
  OutputPluginCallbacks& plugin = context->callbacks;
  if (!context->fast_forward && plugin.change_cb != PublishUserChange &&
      strcmp(NameStr(context->slot->data.plugin), "pgoutput") == 0) {
    g_pgoutput_change = plugin.change_cb;  // it also serves streamed transactions
    plugin.change_cb = plugin.stream_change_cb = PublishUserChange;
  }
}

PGQUORUM_FUNCTION(pgquorum_publication_tables) {
  while (true) {
    const Datum row = pg_get_publication_tables(fcinfo);
    if (fcinfo->isnull) {
      return row;
    }
    bool is_null = false;
    const Oid table =
        DatumGetObjectId(GetAttributeByName(DatumGetHeapTupleHeader(row), "relid", &is_null));
    if (!IsExtensionTable(table, get_rel_namespace(table))) {
      return row;
    }
  }
}

}  // namespace pgquorum::guards::unpublished_catalog
