#include "extension/fusion/table/table_am.h"

#include "extension/fusion/instance/locked_relations.h"

#include <algorithm>
#include <bit>
#include <map>
#include <utility>

extern "C" {
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/relcache.h"
}

namespace pgquorum::fusion::server {
namespace {

enum LockRank { kRankPrivate, kRankParent, kRankTable, kRankDependent };
std::map<Oid, LockRank> g_dropped_ranks;

LockRank LockRankOf(Oid relation) {
  Relation rel = RelationIdGetRelation(relation);
  if (!RelationIsValid(rel)) {
    const auto dropped = g_dropped_ranks.find(relation);
    return dropped != g_dropped_ranks.end() ? dropped->second : kRankDependent;
  }
  const char kind = rel->rd_rel->relkind;
  const bool is_private =
      rel->rd_createSubid != InvalidSubTransactionId || RelationUsesLocalBuffers(rel);
  RelationClose(rel);
  if (is_private) {
    return kRankPrivate;
  }
  if (kind == RELKIND_PARTITIONED_TABLE || kind == RELKIND_VIEW) {
    return kRankParent;
  }
  return kind == RELKIND_RELATION || kind == RELKIND_MATVIEW ? kRankTable : kRankDependent;
}

}  // namespace

bool NeedsFence(Oid relation) {
  Relation rel = RelationIdGetRelation(relation);
  if (!RelationIsValid(rel)) {
    return false;
  }
  const bool needs = rel->rd_createSubid == InvalidSubTransactionId &&
                     rel->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT &&
                     (IsFusionTable(rel) || (rel->rd_rel->relkind == RELKIND_PARTITIONED_TABLE &&
                                             Member().roster.standbys_join.load()));
  RelationClose(rel);
  return needs;
}

std::span<LockedRelation> LockedRelations(LOCKMODE weakest) {
  const LockData* all = GetLockStatusData();
  const std::span locks(all->locks, static_cast<Size>(all->nelements));
  const auto is_own = [weakest](const LockInstanceData& lock) {
    return lock.pid == MyProcPid && lock.locktag.locktag_type == LOCKTAG_RELATION &&
           (lock.locktag.locktag_field1 == MyDatabaseId ||
            lock.locktag.locktag_field1 == InvalidOid) &&
           lock.holdMask >= LOCKBIT_ON(weakest);
  };
  auto* const first = static_cast<LockedRelation*>(
      palloc(static_cast<Size>(std::ranges::count_if(locks, is_own)) * sizeof(LockedRelation)));
  LockedRelation* end = first;
  for (const LockInstanceData& lock : locks) {
    const Oid id = lock.locktag.locktag_field2;
    if (const LockRank rank = is_own(lock) ? LockRankOf(id) : kRankPrivate; rank != kRankPrivate) {
      const auto mode =
          static_cast<LOCKMODE>(std::bit_width(static_cast<unsigned>(lock.holdMask))) - 1;
      *end = {id, mode, NeedsFence(id), rank};
      end += end->needs_fence || mode == AccessExclusiveLock ? 1 : 0;
    }
  }
  pfree(all->locks);
  std::ranges::sort(first, end, {},
                    [](const LockedRelation& r) { return std::pair(r.rank, r.id); });
  return {first, end};
}

void NoteDroppedRelation(Oid relation) {
  if (IsInstance()) {
    g_dropped_ranks[relation] = LockRankOf(relation);
  }
}

void ForgetDroppedRelations() {
  g_dropped_ranks.clear();
}

}  // namespace pgquorum::fusion::server
