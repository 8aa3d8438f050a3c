// The index access method `fusion_btree`: which functions PostgreSQL calls, a file for each kind.
// The tree itself is cachefusion/index.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "cachefusion/index/index_tree.h"

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/index/index_methods.h"
#include "extension/fusion/index/index_order.h"
#include "extension/fusion/index/leaf_marks.h"

extern "C" {
#include "access/amapi.h"
#include "executor/execdesc.h"
#include "nodes/execnodes.h"
#include "nodes/pathnodes.h"
#include "nodes/plannodes.h"
#include "utils/rel.h"
}

namespace pgquorum::fusion::server {

// In the current memory context, as PostgreSQL wants it.
IndexAmRoutine* MakeFusionIndexRoutine();
// Of any method (index_methods.h).
bool IsFusionIndex(Relation rel);
IndexShape ShapeOf(Relation index);
inline uint64_t IndexBytes(Relation index) {
  return uint64_t{ShapeOf(index).blocks} * kPageBytes;
}

// What may raise of looking up an index's support functions: before an OpenIndex is made.
void FindComparisons(Relation index);
// A tree and its order, for one relation that is open.
struct OpenIndex {
  OpenIndex(Engine& engine, Relation index);
  ServerKeyOrder order;
  LeafMarks marks;
  IndexTree tree;
};

// ---- index_insert.cpp ---------------------------------------------------------------------------
bool InsertIntoIndex(Relation index, Datum* values, bool* nulls, ItemPointer tid, Relation table,
                     IndexUniqueCheck check, bool unchanged, IndexInfo* info);
// Raises 23505: another row has the key.
[[noreturn]] void RaiseDuplicate(Relation table, Relation index, IndexTuple key, bool building);
// Equal keys of this one's kind are no conflict: it has a null.
bool NeverConflicts(Relation index, const bool* nulls);

// ---- what fills the routine ---------------------------------------------------------------------
IndexBuildResult* BuildFusionIndex(Relation table, Relation index, IndexInfo* info);
void RequireFusionTable(Relation table, Relation index);
void RefuseUnloggedIndex(Relation index);
void FillIndexScans(IndexAmRoutine& routine);  // index_scan.cpp
// What every amgettuple begins with. True: the scan has its row, a conflict that is known.
bool PrepareRowFetch(IndexScanDesc scan);
// The entry that the scan has given last.
bool EntryIsStillThere(IndexScanDesc scan);
void FillIndexUpkeep(IndexAmRoutine& routine);  // index_vacuum.cpp

// ---- hooks --------------------------------------------------------------------------------------
// An index has been made, its catalog rows not yet seen: on a fusion table it becomes ours.
void AdoptIndex(Oid index);
// For a method that fusion tables lack.
[[noreturn]] void RefuseIndexMethod(const char* index);
// In its row of pg_class.
void ChangeIndexMethod(Oid index, Oid method);
// The statement with our methods said as built-in ones, for the reason in index_ddl.cpp; itself
// when there is nothing to change. Raises for tables that are no fusion tables.
PlannedStmt* SayBtree(PlannedStmt* statement);
// The planner does not find the size of fusion indexes by itself. `query`: what is planned.
void DescribeIndexes(const Query* query, RelOptInfo* info);
// Whether the query compares rows; and before a plan begins: see index_compare.cpp.
bool ComparesRows(const Query* query);
void ShowComparedIndexes(const PlannedStmt* statement);
// INSERT … ON CONFLICT: PostgreSQL prepares unique indexes of the access method btree only.
void PrepareConflictChecks(QueryDesc* query);

}  // namespace pgquorum::fusion::server
