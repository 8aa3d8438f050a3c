#include "extension/replication/capture/eager_rows.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/guc.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/relcache.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "extension/replication/capture/quorum_write.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "bgworkers/replication/table_owner.h"
#include "bgworkers/replication/metadata/key_values.h"
#include "pgcommon/ask.h"
#include "bgworkers/replication/transaction_events.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMaxRows = 1000;  // each takes a lock at one site

struct EagerRows {
  bool on;          // of the last transaction that wrote replicated rows
  StringInfo list;  // of JSON objects, in the transaction's memory; null: none
  int count;
};
EagerRows g_rows;

void AppendKey(StringInfo out, Relation relation, const Key& key, HeapTuple row) {
  appendStringInfoString(out, "\"key\":[");
  for (int i = 0; i < key.count; ++i) {
    Oid output = InvalidOid;
    bool varlena = false;
    bool is_null = false;
    getTypeOutputInfo(TupleDescAttr(RelationGetDescr(relation), key.columns[i] - 1)->atttypid,
                      &output, &varlena);
    Datum value = heap_getattr(row, key.columns[i], RelationGetDescr(relation), &is_null);
    appendStringInfoString(out, i == 0 ? "" : ",");
    Oid type = TupleDescAttr(RelationGetDescr(relation), key.columns[i] - 1)->atttypid;
    escape_json(out, OidOutputFunctionCall(output, CanonicalKeyValue(type, value)));
  }
  appendStringInfoChar(out, ']');
}

// The version that the statement overwrites.
RowStamp Overwritten(const TriggerData* data, const TableRules& rules, bytea* key) {
  RowStamp stamp = {};
  if (TRIGGER_FIRED_BY_INSERT(data->tg_event)) {
    FindTombstone(rules.root, key, &stamp);
    return stamp;
  }
  return StampOf(HeapTupleHeaderGetRawXmin(data->tg_trigtuple->t_data));
}

// What was written before it was on has not been noted.
void TakeSetting(bool first) {
  static HotBool setting("pgquorum.eager_transactions");
  bool on = *setting;
  if (!first && on != g_rows.on) {
    ereport(ERROR, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
                    errmsg("pgquorum.eager_transactions was changed in a transaction that has "
                           "written replicated rows"),
                    errhint("Set it before the transaction writes a replicated row.")));
  }
  g_rows.on = on;
}

bool Changes(const TriggerData* data, AttrNumber column) {
  TupleDesc columns = RelationGetDescr(data->tg_relation);
  if (column <= 0 || TRIGGER_FIRED_BY_INSERT(data->tg_event)) {
    return true;  // an expression may have changed
  }
  bool was_null = false;
  bool is_null = false;
  Datum before = heap_getattr(data->tg_trigtuple, column, columns, &was_null);
  Datum after = heap_getattr(data->tg_newtuple, column, columns, &is_null);
  Form_pg_attribute type = TupleDescAttr(columns, column - 1);
  return was_null != is_null ||
         (!is_null && !datumIsEqual(before, after, type->attbyval, type->attlen));
}

// Whether a unique index beside the key takes part in what is written.
bool TakesUniqueValue(const TriggerData* data) {
  bool takes = false;
  ListCell* cell = nullptr;
  List* indexes = RelationGetIndexList(data->tg_relation);
  foreach (cell, indexes) {
    Relation index = index_open(lfirst_oid(cell), AccessShareLock);
    if (index->rd_index->indisunique && index->rd_index->indisready &&
        lfirst_oid(cell) != KeyOf(data->tg_relation).index) {
      for (int i = 0; i < index->rd_index->indnkeyatts; ++i) {
        takes = takes || Changes(data, index->rd_index->indkey.values[i]);
      }
      takes = takes || RelationGetIndexPredicate(index) != NIL;
    }
    index_close(index, AccessShareLock);
  }
  list_free(indexes);
  return takes;
}

bool RefersAnew(const TriggerData* data) {
  ListCell* cell = nullptr;
  foreach (cell, RelationGetFKeyList(data->tg_relation)) {
    const auto* reference = static_cast<const ForeignKeyCacheInfo*>(lfirst(cell));
    for (int i = 0; i < reference->nkeys; ++i) {
      if (Changes(data, reference->conkey[i])) {
        return true;
      }
    }
  }
  return false;
}

// Rows whose place in the table depends on other rows may leave it when those are written at
// another site (docs/design/0019): the transaction would not stand as a whole.
void RefuseDependentRow(const TriggerData* data, const TableRules& rules) {
  const char* why = nullptr;
  if (rules.keeps_state) {
    why = "The table needs row metadata beyond commit timestamps.";
  } else if (TRIGGER_FIRED_BY_DELETE(data->tg_event)) {
    return;
  } else if (TakesUniqueValue(data)) {
    why = "The write sets a value of a unique index other than the table's key.";
  } else if (RefersAnew(data)) {
    why = "The write sets a foreign key reference.";
  }
  if (why != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("an eager transaction cannot write this to replicated table \"%s\"",
                           RelationGetRelationName(data->tg_relation)),
                    errdetail_internal("%s", why),
                    errhint("Call system.begin_strong() first in such transactions, and leave "
                            "pgquorum.eager_transactions off.")));
  }
}

}  // namespace

void NoteEagerRow(const TriggerData* data, const TableRules& rules, bool first) {
  TakeSetting(first);
  if (!g_rows.on) {
    return;
  }
  Relation relation = data->tg_relation;
  RefuseDependentRow(data, rules);
  Key key = KeyOf(relation);
  RowStamp stamp = Overwritten(data, rules, KeyBytes(relation, key, data->tg_trigtuple));
  if (stamp.own_transaction) {
    return;  // noted when it was written first
  }
  if (g_rows.count == kMaxRows) {
    ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
                    errmsg("an eager transaction can write at most %d replicated rows", kMaxRows)));
  }
  MemoryContext before = MemoryContextSwitchTo(TopTransactionContext);
  if (g_rows.list == nullptr) {
    FollowTransactions();
    g_rows.list = makeStringInfo();
  }
  if (key.count == 0) {  // it conflicts with no row, but the commit waits for all sites
    MemoryContextSwitchTo(before);
    return;
  }
  appendStringInfo(g_rows.list, "%s{\"table\":", g_rows.count++ == 0 ? "" : ",");
  escape_json(g_rows.list,
              quote_qualified_identifier(get_namespace_name(get_rel_namespace(rules.root)),
                                         get_rel_name(rules.root)));
  appendStringInfoChar(g_rows.list, ',');
  AppendKey(g_rows.list, relation, key, data->tg_trigtuple);
  appendStringInfo(g_rows.list, ",\"time\":" INT64_FORMAT ",\"site\":%u}", stamp.time, stamp.site);
  MemoryContextSwitchTo(before);
}

void AgreeOnRows() {
  if (g_rows.list == nullptr) {
    return;
  }
  char* statement = psprintf("SELECT pgquorum_internal.agree_on_rows(%s)",
                             quote_literal_cstr(psprintf("[%s]", g_rows.list->data)));
  ForgetEagerRows();
  AwaitOtherSites(pg_strtoint32(pg::AskAsSuperuser(statement)));
}

bool HasEagerRows() {
  return g_rows.list != nullptr;
}

void ForgetEagerRows() {
  g_rows.list = nullptr;
  g_rows.count = 0;
}

}  // namespace pgquorum::replication::server

// The key of a row as tombstones have it, from the texts of its values.
PGQUORUM_FUNCTION(pgquorum_key_bytes) {
  using namespace pgquorum::replication::server;
  Relation relation = table_open(PG_GETARG_OID(0), AccessShareLock);
  Key key = KeyOf(relation);
  Datum* texts = nullptr;
  int count = 0;
  deconstruct_array(PG_GETARG_ARRAYTYPE_P(1), TEXTOID, -1, false, TYPALIGN_INT, &texts, nullptr,
                    &count);
  if (count != key.count) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("the key of table \"%s\" has %d columns",
                           RelationGetRelationName(relation), key.count)));
  }
  auto* values = static_cast<Datum*>(
      palloc0(sizeof(Datum) * static_cast<Size>(RelationGetDescr(relation)->natts)));
  SavedUser caller = SwitchToOwner(relation);
  for (int i = 0; i < count; ++i) {
    values[key.columns[i] - 1] = FromText(relation, key.columns[i], TextDatumGetCString(texts[i]));
  }
  RestoreUser(caller);
  bytea* bytes = KeyBytes(relation, key, values);
  table_close(relation, AccessShareLock);
  PG_RETURN_BYTEA_P(bytes);
}
