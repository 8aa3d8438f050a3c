#include "bgworkers/replication/apply/deferred_indexes.h"

#include <map>
#include <set>

extern "C" {
#include "access/xact.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {
namespace {

// Below this, building an index costs more than inserting into it.
constexpr BlockNumber kLeastBlocks = 128;

// Static: an error jumps over frames.
struct Deferral {
  std::map<Oid, BlockNumber> indexed_blocks;  // of each table, when this transaction first wrote it
  std::set<Oid> indexes;
};
Deferral g_deferral;

// Constraints need their index now, and expressions would run users' code in another context.
bool CanDefer(Relation index, const IndexInfo& info) {
  return index->rd_index->indisvalid && !info.ii_Unique && info.ii_ExclusionOps == nullptr &&
         info.ii_Expressions == NIL && info.ii_Predicate == NIL;
}

// Waiting for doubling keeps all builds of a table together within twice the cost of the last.
bool HasDoubled(Relation table) {
  const BlockNumber blocks = RelationGetNumberOfBlocks(table);
  const BlockNumber before = pg::Boundary([&]() -> Result<BlockNumber> {
    return g_deferral.indexed_blocks.try_emplace(RelationGetRelid(table), blocks).first->second;
  });
  return blocks >= kLeastBlocks && blocks / 2 >= before;
}

}  // namespace

void DeferIndexesIfWorthwhile(ResultRelInfo* target) {
  Relation table = target->ri_RelationDesc;
  const bool worthwhile = HasDoubled(table);
  for (int i = 0; i < target->ri_NumIndices; ++i) {
    Relation index = target->ri_IndexRelationDescs[i];
    IndexInfo& info = *target->ri_IndexRelationInfo[i];
    if (g_deferral.indexes.contains(RelationGetRelid(index)) ||
        (worthwhile && CanDefer(index, info) && ConditionalLockRelation(table, ShareLock) &&
         ConditionalLockRelation(index, AccessExclusiveLock))) {
      pg::Boundary([&] { g_deferral.indexes.insert(RelationGetRelid(index)); });
      info.ii_ReadyForInserts = false;
    }
  }
}

void BuildDeferredIndexes() {
  if (g_deferral.indexes.empty()) {
    return;
  }
  PushActiveSnapshot(GetTransactionSnapshot());
  for (const Oid index : g_deferral.indexes) {
    compat::Reindex(index);
    CommandCounterIncrement();
    NoteProgress();
  }
  PopActiveSnapshot();
  ForgetDeferredIndexes();
}

void ForgetDeferredIndexes() {
  g_deferral.indexed_blocks.clear();
  g_deferral.indexes.clear();
}

}  // namespace pgquorum::replication::server
