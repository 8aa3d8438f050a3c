#include "bgworkers/replication/metadata/unshown_sums.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/row_memory.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/knowledge.h"
#include "pgcommon/ask.h"
#include "pgcommon/boundary.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

void AppendColumnValue(StringInfo out, Relation leaf, int column, const Value& value) {
  appendStringInfoString(out, out->len == 0 ? "" : ",");
  escape_json(out, NameStr(TupleDescAttr(leaf->rd_att, column - 1)->attname));
  appendStringInfoChar(out, ':');
  if (value.kind == Value::Kind::kData) {
    escape_json(out, value.data.c_str());
  } else {
    appendStringInfoString(out, "null");
  }
}

// As an element of pgquorum_internal.unshown_sums(). Null: the row shows them all.
const char* DescribeUnshownSums(Relation leaf, const KeptRow& kept, TupleTableSlot* row) {
  static auto* const known = new KnownRow;
  static auto* const sums = new Image;
  // The metadata says nothing about what this migration has written.
  if (!kept.found ||
      (kept.writer != WriterOf(row) && TransactionIdIsCurrentTransactionId(WriterOf(row)))) {
    return nullptr;
  }
  const uint16_t site = FactsOfGroup().own_site;
  const int level = pg::BeginPlainOutput();
  LoadKnowledge(leaf, RulesOf(leaf), {site, PendingStamp({SiteId(site), 1})}, kept, row, *known);
  pg::EndPlainOutput(level);
  const Image& image = known->row.image;
  pg::Boundary([&] { *sums = WithSums(image, known->state.merging.values); });
  if (*sums == image) {
    return nullptr;
  }
  StringInfo key = makeStringInfo();
  StringInfo shown = makeStringInfo();
  StringInfo summed = makeStringInfo();
  for (std::size_t i = 0; i < image.size(); ++i) {
    const auto column = static_cast<AttrNumber>(i + 1);
    if (KeyOf(leaf).Has(column)) {
      AppendColumnValue(key, leaf, column, image[i]);
    } else if ((*sums)[i] != image[i]) {
      AppendColumnValue(shown, leaf, column, image[i]);
      AppendColumnValue(summed, leaf, column, (*sums)[i]);
    }
  }
  return psprintf(R"({"key":{%s},"shown":{%s},"sums":{%s}})", key->data, shown->data, summed->data);
}

void AppendUnshownSums(Relation table, const bytea* key, const KeptRow& kept, StringInfo out) {
  Relation leaf = nullptr;
  TupleTableSlot* row = nullptr;
  if (FindRow(table, key, GetActiveSnapshot(), &leaf, &row)) {
    if (const char* sums = DescribeUnshownSums(leaf, kept, row)) {
      appendStringInfo(out, "%s%s", out->len == 0 ? "" : ",", sums);
    }
    ExecDropSingleTupleTableSlot(row);
    table_close(leaf, NoLock);
  }
}

}  // namespace

HeapTuple WithCounters(Relation leaf, HeapTuple row, const Image& image) {
  if (!CountersFit(RulesOf(leaf), RelationGetDescr(leaf), image)) {
    return nullptr;
  }
  Execution run = BeginExecutionWithoutTriggers(leaf);
  ExecForceStoreHeapTuple(row, run.remote, false);
  for (int column = -1; (column = bms_next_member(RulesOf(leaf).counters, column)) >= 0;) {
    const Value& value = image[static_cast<std::size_t>(column - 1)];
    const bool is_null = value.kind != Value::Kind::kData;
    run.remote->tts_isnull[column - 1] = is_null;
    run.remote->tts_values[column - 1] =
        is_null ? 0 : FromText(leaf, static_cast<AttrNumber>(column), value.data.c_str());
  }
  HeapTuple summed = SatisfiesChecks(run, run.remote) ? ExecCopySlotHeapTuple(run.remote) : nullptr;
  EndExecution(run);
  return summed;
}

void RequireSumsShown(Relation leaf, TupleTableSlot* row) {
  const TableRules* rules = FindRules(leaf);
  if (rules == nullptr || rules->counters == nullptr || KeyOf(leaf).count == 0) {
    return;
  }
  const Oid table = rules->root;
  slot_getallattrs(row);
  const KeptRow kept = FindKept(table, KeyBytes(leaf, KeyOf(leaf), row->tts_values));
  if (const char* sums = DescribeUnshownSums(leaf, kept, row)) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.refuse_losing_counts('%u', %s)", table,
                                quote_literal_cstr(sums)));
  }
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.unshown_sums(target regclass)
PGQUORUM_FUNCTION(pgquorum_unshown_sums) {
  using namespace pgquorum::replication::server;
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  StringInfo out = makeStringInfo();
  PushActiveSnapshot(GetLatestSnapshot());
  const KeptScan scan = BeginKeptScan(RelationGetRelid(table), GetActiveSnapshot());
  for (bool more = FindRules(table) != nullptr && RulesOf(table).counters != nullptr; more;) {
    InRowMemory([&] {
      bytea* key = nullptr;
      KeptRow kept = {};
      more = NextKept(scan, &key, &kept);
      if (more) {
        AppendUnshownSums(table, key, kept, out);
      }
    });
  }
  EndKeptScan(scan);
  PopActiveSnapshot();
  table_close(table, NoLock);
  PG_RETURN_TEXT_P(cstring_to_text(psprintf("[%s]", out->data)));
}
