#include "extension/sharding/table/access_method.h"

#include "extension/sharding/session/fragment.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/rows.h"
#include "extension/sharding/table/scan.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "access/multixact.h"
#include "commands/vacuum.h"
#include "optimizer/plancat.h"
#include "pgstat.h"
}

namespace pgquorum::sharding {
namespace {

// The groups' own autovacuum looks after the chunks.
void VacuumChunks(Relation relation, VacuumParams* options, BufferAccessStrategy /*strategy*/) {
  if (MyBackendType != B_AUTOVAC_WORKER) {
    const Table table = TableOf(relation);
    for (const int group :
         table.is_reference() ? ActiveGroups() : Placement::OfAllChunks(table.chunks).groups) {
      for (int chunk = table.is_reference() ? kReferenceChunk : 0; chunk < table.chunks; ++chunk) {
        if (table.is_reference() || GroupOfChunk(chunk) == group) {
          At(group).Send(psprintf("VACUUM (FREEZE %d) %s.%s", options->freeze_min_age == 0,
                                  ChunkSchema(chunk), table.ChunkName()));
          At(group).Receive();
        }
      }
    }
  }
  compat::ReportVacuum(relation, static_cast<PgStat_Counter>(Max(relation->rd_rel->reltuples, 0)));
}

void CopyForVacuumFull(Relation from, Relation to, Relation index, bool /*sort*/,
                       TransactionId /*oldest*/, TransactionId* frozen, MultiXactId* multi,
                       double* rows, double* /*removed*/, double* /*recently_dead*/) {
  if (index != nullptr) {
    Unsupported("cannot cluster a distributed table", "Use VACUUM FULL.");
  }
  TupleTableSlot* row = table_slot_create(from, nullptr);
  TableScanDesc scan = table_beginscan(from, GetActiveSnapshot(), 0, nullptr);
  for (*rows = 0; table_scan_getnextslot(scan, ForwardScanDirection, row); ++*rows) {
    simple_table_tuple_insert(to, row);
  }
  table_endscan(scan);
  ExecDropSingleTupleTableSlot(row);
  table_finish_bulk_insert(to, 0);
  *frozen = InvalidTransactionId;
  *multi = InvalidMultiXactId;
}

void EstimateSize(Relation relation, int32* widths, BlockNumber* pages, double* rows,
                  double* all_visible) {
  constexpr int kRowOverhead = 28;
  *rows = EstimatedRows(relation->rd_id);
  *pages = static_cast<BlockNumber>(Min(
      1 + *rows * (get_rel_data_width(relation, widths) + kRowOverhead) / BLCKSZ, MaxBlockNumber));
  *all_visible = 0;
}

// What is here: an empty heap, with empty indexes.
TableAmRoutine MakeLocalRoutine() {
  TableAmRoutine routine = *GetHeapamTableAmRoutine();
  routine.*compat::kSetNewStorage = [](Relation relation, const auto* file, char persistence,
                                       TransactionId* frozen, MultiXactId* multi) {
    OnNewStorage(relation);
    (GetHeapamTableAmRoutine()->*compat::kSetNewStorage)(relation, file, persistence, frozen,
                                                         multi);
    *frozen = InvalidTransactionId;
    *multi = InvalidMultiXactId;
  };
  routine.relation_needs_toast_table = [](Relation) { return false; };
  routine.index_build_range_scan = [](Relation relation, auto...) -> double {
    return relation->rd_rel->reltuples;
  };
  return routine;
}

TableAmRoutine MakeRoutine() {
  TableAmRoutine routine = MakeLocalRoutine();
  SetScanCallbacks(routine);
  SetRowCallbacks(routine);
  routine.relation_nontransactional_truncate = OnNewStorage;
  routine.finish_bulk_insert = [](Relation relation, int) {
    FlushInserts();
    if (OidIsValid(relation->rd_rel->relrewrite)) {
      FinishRewrite(relation);
    }
  };
  routine.index_fetch_begin = [](Relation relation) {
    TableOf(relation);
    PreparePartition(relation);
    return GetHeapamTableAmRoutine()->index_fetch_begin(relation);
  };
  routine.relation_copy_for_cluster = CopyForVacuumFull;
  routine.relation_vacuum = VacuumChunks;
  routine.relation_estimate_size = EstimateSize;
  // ANALYZE reads nothing from a table without blocks.
  routine.relation_size = [](Relation, ForkNumber fork) -> uint64 {
    return fork == MAIN_FORKNUM ? BLCKSZ : 0;
  };
  routine.index_validate_scan = [](auto...) {};
  return routine;
}

}  // namespace

const TableAmRoutine* DistributedRoutine() {
  // pg_upgrade reaches no group, but scans a table to add its foreign keys.
  static const TableAmRoutine routine = IsBinaryUpgrade ? MakeLocalRoutine() : MakeRoutine();
  return &routine;
}

// A table that was empty when it was analyzed is probably being filled.
double EstimatedRows(Oid relation) {
  constexpr double kUnknownRows = 10'000;
  Relation table = table_open(relation, NoLock);
  const double rows = table->rd_rel->reltuples;
  table_close(table, NoLock);
  return rows > 0 ? rows : kUnknownRows;
}

}  // namespace pgquorum::sharding
