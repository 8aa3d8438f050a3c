#include "extension/sharding/table/scan.h"

#include "extension/sharding/session/fragment.h"
#include "extension/sharding/table/ddl.h"
#include "pgcommon/ask.h"

extern "C" {
#include "commands/vacuum.h"
}

#include "pgcommon/compat_access.h"

namespace pgquorum::sharding {
namespace {

struct TableScan {
  TableScanDescData base = {};
  MemoryContext context = CurrentMemoryContext;
  MemoryContext row_memory = NewContext(context);
  Table table;
  Placement placement;
  GroupSnapshot* snapshot = nullptr;
  FragmentCursor cursor;
  RowCodec codec;
  const char* sample = "";  // follows the table's name
  double row_weight = 1;
  bool open = false;

  void Open(const char* columns, List* types) {
    Fragment fragment;
    fragment.sql = psprintf("SELECT %s FROM %s %s", columns, table.ChunkName(), sample);
    fragment.column_types = types;
    fragment.command =
        base.rs_snapshot != nullptr ? base.rs_snapshot->curcid : GetCurrentCommandId(false) + 1;
    cursor.Begin(placement);
    cursor.Open(fragment, *snapshot);
  }
};

TableScan& ScanOf(TableScanDesc scan) {
  return *reinterpret_cast<TableScan*>(scan);
}

// Like ANALYZE on a heap: a sample of the blocks, and then of their rows.
void ChooseSample(TableScan& scan) {
  const double wanted = 300.0 * default_statistics_target;
  const char* bytes = pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.analyze_chunks('%u', %s)", scan.table.relation,
               MyBackendType == B_AUTOVAC_WORKER ? "false" : "true"));
  const double block_share = wanted / Max(strtod(bytes, nullptr) / BLCKSZ, wanted);
  scan.sample = psprintf("TABLESAMPLE SYSTEM (%g)", 100 * block_share);
  scan.Open("count(*)", list_make1_oid(INT8OID));
  double rows = 0;
  for (std::string_view row; scan.cursor.Next(row);) {
    StringInfoData in = Reader(row);
    bool is_null = false;
    rows += static_cast<double>(DatumGetInt64(ValueCodec(INT8OID).Read(&in, &is_null)));
  }
  const double row_share = wanted / Max(rows, wanted);
  scan.sample = psprintf("%s WHERE random() <= %g", scan.sample, row_share);
  scan.row_weight = 1 / (block_share * row_share);
}

TableScanDesc BeginTableScan(Relation relation, Snapshot snapshot, int keys, ScanKeyData* /*key*/,
                             ParallelTableScanDesc parallel, uint32 flags) {
  if (keys > 0 || parallel != nullptr || (flags & (SO_TYPE_SEQSCAN | SO_TYPE_ANALYZE)) == 0 ||
      (snapshot != nullptr && !IsMVCCSnapshot(snapshot))) {
    Unsupported("distributed tables do not support this kind of scan",
                "Read the table with SELECT.");
  }
  TableScan* scan = nullptr;
  InContext(NewContext(CurrentMemoryContext), [&] {
    scan = New<TableScan>();
    scan->base.rs_rd = relation;
    scan->base.rs_snapshot = snapshot;
    scan->base.rs_flags = flags;
    scan->table = TableToScan(relation);
    scan->snapshot = GroupSnapshot::Make(false);
    scan->placement = scan->table.is_reference() ? Placement::OfReference(ActiveGroups().front())
                                                 : Placement::OfAllChunks(scan->table.chunks);
    scan->snapshot->Need(scan->placement.groups);
    scan->snapshot->Take(false);
    if ((flags & SO_TYPE_ANALYZE) != 0) {
      ChooseSample(*scan);
    }
  });
  return &scan->base;
}

bool NextTableRow(TableScanDesc base, ScanDirection /*direction*/, TupleTableSlot* slot) {
  TableScan& scan = ScanOf(base);
  if (!std::exchange(scan.open, true)) {
    // Not the table's columns: a rewrite reads the old ones.
    InContext(scan.context, [&] {
      TupleDesc columns = slot->tts_tupleDescriptor;
      scan.codec = RowCodec(columns);
      scan.Open(ColumnList(columns, LiveColumns(columns)),
                ColumnTypes(columns, LiveColumns(columns)));
    });
  }
  ExecClearTuple(slot);
  MemoryContextReset(scan.row_memory);
  InContext(scan.row_memory, [&] {
    if (std::string_view row; scan.cursor.Next(row)) {
      scan.codec.Read(row, slot);
    }
  });
  return !TTS_EMPTY(slot);
}

}  // namespace

void SetScanCallbacks(TableAmRoutine& routine) {
  routine.scan_begin = BeginTableScan;
  routine.scan_getnextslot = NextTableRow;
  routine.scan_rescan = [](TableScanDesc scan, auto...) { ScanOf(scan).open = false; };
  routine.scan_end = [](TableScanDesc scan) {
    ScanOf(scan).cursor.Close();
    MemoryContextDelete(ScanOf(scan).context);
  };
  routine.scan_analyze_next_block = [](TableScanDesc scan, auto... sample) {
    compat::CountAllBlocksAsAnalyzed(sample...);
    return !ScanOf(scan).open;
  };
  routine.scan_analyze_next_tuple = [](TableScanDesc scan, TransactionId, double* live, double*,
                                       TupleTableSlot* slot) {
    const bool found = NextTableRow(scan, ForwardScanDirection, slot);
    *live += found ? ScanOf(scan).row_weight : 0;
    return found;
  };
}

char* ColumnList(TupleDesc columns, const List* numbers) {
  StringInfo text = makeStringInfo();
  for (int i = 0; i < list_length(numbers); ++i) {
    appendStringInfo(
        text, "%s%s", i == 0 ? "" : ", ",
        quote_identifier(NameStr(TupleDescAttr(columns, list_nth_int(numbers, i) - 1)->attname)));
  }
  return text->data;
}

List* ColumnTypes(TupleDesc columns, const List* numbers) {
  List* types = NIL;
  for (int i = 0; i < list_length(numbers); ++i) {
    types = lappend_oid(types, TupleDescAttr(columns, list_nth_int(numbers, i) - 1)->atttypid);
  }
  return types;
}

}  // namespace pgquorum::sharding
