// Vacuum of indexes: entries of dead rows go before the rows do.
#include <algorithm>

#include "extension/fusion/index/index_store.h"

#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "commands/vacuum.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_access.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

// Asks the caller's function for each row of a leaf. Nothing is latched meanwhile.
struct Asking {
  IndexBulkDeleteCallback callback;
  void* state;

  Status Ask(std::span<const RowAddress> rows, std::vector<bool>& dead) const {
    return pg::Try([&] {
      compat::VacuumDelayPoint();
      for (std::size_t i = 0; i < rows.size(); ++i) {
        ItemPointerData tid;
        SetTid(&tid, rows[i]);
        dead[i] = callback(&tid, state);
      }
    });
  }
};

IndexBulkDeleteResult* BulkDelete(IndexVacuumInfo* info, IndexBulkDeleteResult* stats,
                                  IndexBulkDeleteCallback callback, void* state) {
  Engine& engine = Use();
  // Who makes an index CONCURRENTLY asks for its rows here, and then compares them with those
  // committed until now (ValidateIndex). Later rows may get their entries in between.
  if (!info->index->rd_index->indisvalid && ActiveSnapshotSet()) {
    SettleSnapshot(GetActiveSnapshot());
  }
  if (stats == nullptr) {
    stats = static_cast<IndexBulkDeleteResult*>(palloc0(sizeof(IndexBulkDeleteResult)));
  }
  MemoryContext context =
      AllocSetContextCreate(CurrentMemoryContext, "fusion index vacuum", ALLOCSET_SMALL_SIZES);
  MemoryContext before = MemoryContextSwitchTo(context);
  IndexStore* store = OpenStore(info->index);
  MemoryContextSwitchTo(before);
  if (store == nullptr) {
    FindComparisons(info->index);
  }
  Asking asking{callback, state};
  IndexVacuum counts = pg::Boundary([&] {
    DeadRows ask = [&](std::span<const RowAddress> rows, std::vector<bool>& dead) {
      return asking.Ask(rows, dead);
    };
    return store != nullptr ? store->RemoveRows(ask)
                            : OpenIndex(engine, info->index).tree.RemoveRows(ask);
  });
  MemoryContextDelete(context);
  stats->num_pages = ShapeOf(info->index).blocks;
  stats->estimated_count = false;
  stats->num_index_tuples = static_cast<double>(counts.remaining);
  if (MethodOf(info->index)->builtin == GIN_AM_OID) {  // it has many entries for a row
    stats->num_index_tuples = std::clamp(info->num_heap_tuples, 0.0, stats->num_index_tuples);
  }
  stats->tuples_removed += static_cast<double>(counts.removed);
  stats->pages_newly_deleted += counts.deleted_pages;
  stats->pages_deleted += counts.deleted_pages;
  return stats;
}

IndexBulkDeleteResult* Cleanup(IndexVacuumInfo*, IndexBulkDeleteResult* stats) {
  return stats;  // what there is to do, BulkDelete has done
}

}  // namespace

void FillIndexUpkeep(IndexAmRoutine& routine) {
  routine.ambulkdelete = BulkDelete;
  routine.amvacuumcleanup = Cleanup;
}

}  // namespace pgquorum::fusion::server
