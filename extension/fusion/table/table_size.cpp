// The size of a table, for the planner and ANALYZE.
#include <algorithm>
#include <utility>

#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/xact.h"
#include "commands/tablespace.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/guc.h"
#include "utils/spccache.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

// PostgreSQL's file for the table is empty. It can prefetch there only up to this block.
constexpr uint32_t kPrefetchLimit = RELSEG_SIZE;

bool g_estimating = false;  // the planner is the caller of SizeOf()

uint32_t BlocksOf(Relation rel) {
  Engine& engine = Use();
  const uint64_t segment = SegmentOf(rel);
  return pg::Boundary([&]() -> Result<uint32_t> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->space().Blocks() : table.status();
  });
}

bool Prefetches(Relation rel) {
  return get_tablespace_maintenance_io_concurrency(rel->rd_rel->reltablespace) > 0;
}

// ANALYZE asks for the size and then decides whether to prefetch. No hook comes in between, or
// before it in autovacuum, so prefetching is turned off here, as if by SET LOCAL.
uint32_t BlocksToSample(Relation rel, uint32_t blocks) {
  if (blocks <= kPrefetchLimit || IsInParallelMode() || !Prefetches(rel)) {
    return blocks;
  }
  set_config_option("maintenance_io_concurrency", "0", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL,
                    true, 0, false);
  return Prefetches(rel) ? kPrefetchLimit : blocks;  // the tablespace overrides the setting
}

uint64 SizeOf(Relation rel, ForkNumber fork) {
  const bool estimating = std::exchange(g_estimating, false);
  if (fork != MAIN_FORKNUM && fork != InvalidForkNumber) {
    return 0;
  }
  const uint32_t blocks = SegmentSpace::ShownIn(BlocksOf(rel));
  return uint64{estimating ? blocks : BlocksToSample(rel, blocks)} * kPageBytes;
}

void EstimateSize(Relation rel, int32* widths, BlockNumber* pages, double* tuples,
                  double* all_visible) {
  g_estimating = true;
  table_block_relation_estimate_size(rel, widths, pages, tuples, all_visible,
                                     kVersionHeaderBytes + sizeof(uint32_t),
                                     kPageBytes - kPageHeaderBytes);
  // ANALYZE would overwrite relallvisible from PostgreSQL's own map.
  SegmentSpace space(Use().storage, SegmentOf(rel));
  const double marked = pg::Boundary([&] { return space.AllVisibleBlocks(); });
  *all_visible = *pages == 0 ? 0 : std::min(marked / *pages, 1.0);
}

}  // namespace

uint64_t TableBytes(Relation rel) {
  return uint64_t{BlocksOf(rel)} * kPageBytes;
}

void WarnOfPartialSample(Relation rel) {
  if (SegmentSpace::ShownIn(BlocksOf(rel)) > kPrefetchLimit && Prefetches(rel)) {
    const char* tablespace = get_tablespace_name(MyDatabaseTableSpace);
    ereport(WARNING, (errmsg("sampling only the first %u pages of fusion table \"%s\"",
                             kPrefetchLimit, RelationGetRelationName(rel)),
                      errdetail("Tablespace \"%s\" sets maintenance_io_concurrency.", tablespace),
                      errhint("Set that parameter for the database or the server instead.")));
  }
}

void FillSizes(TableAmRoutine& routine) {
  routine.relation_size = SizeOf;
  routine.relation_estimate_size = EstimateSize;
}

}  // namespace pgquorum::fusion::server
