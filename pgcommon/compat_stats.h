// The counts in PostgreSQL's cumulative statistics that autovacuum goes by, for a process without a
// database. Their layout is internal and differs between versions.
#pragma once

#include <cstddef>
#include <vector>

#include "cluster/policy/cache_policy.h"
#include "pgcommon/pg.h"

extern "C" {
#include "utils/pgstat_internal.h"
}

namespace pgquorum::compat {

struct RowCounters {
  PgStat_Counter& live;
  PgStat_Counter& dead;
  PgStat_Counter& inserted;
  PgStat_Counter& changed;
};

inline RowCounters CountersOf(PgStatShared_Common* entry) {
  PgStat_StatTabEntry& stats = reinterpret_cast<PgStatShared_Relation*>(entry)->stats;
#if PG_VERSION_NUM >= 160000
  return {stats.live_tuples, stats.dead_tuples, stats.ins_since_vacuum, stats.mod_since_analyze};
#else
  return {stats.n_live_tuples, stats.n_dead_tuples, stats.inserts_since_vacuum,
          stats.changes_since_analyze};
#endif
}

inline Oid ObjectOf(const PgStat_HashKey& key) {
#if PG_VERSION_NUM >= 180000
  return static_cast<Oid>(key.objid);
#else
  return key.objoid;
#endif
}

struct ScannedCounts {
  std::vector<caches::TableCounts> tables;  // those that have any count
  std::size_t entries = 0;
};

enum class AfterScan : uint8_t { kKeep, kZero };

// May raise. Only zeroing takes an entry's lock: a count that is one report behind does no harm.
inline void ScanRowCounts(AfterScan after, std::size_t max_entries, ScannedCounts& scanned) {
  dshash_seq_status scan;
  dshash_seq_init(&scan, pgStatLocal.shared_hash, false);
  for (; scanned.entries < max_entries; ++scanned.entries) {
    const auto* entry = static_cast<PgStatShared_HashEntry*>(dshash_seq_next(&scan));
    if (entry == nullptr) {
      break;
    }
    if (entry->dropped || entry->key.kind != PGSTAT_KIND_RELATION) {
      continue;
    }
    auto* shared = static_cast<PgStatShared_Common*>(dsa_get_address(pgStatLocal.dsa, entry->body));
    const RowCounters counters = CountersOf(shared);
    const caches::TableCounts none = {entry->key.dboid, ObjectOf(entry->key)};
    if (after == AfterScan::kZero) {
      LWLockAcquire(&shared->lock, LW_EXCLUSIVE);
    }
    const caches::TableCounts counts = {none.database, none.table,        counters.live,
                                        counters.dead, counters.inserted, counters.changed};
    if (after == AfterScan::kZero) {
      counters.live = counters.dead = counters.inserted = counters.changed = 0;
      LWLockRelease(&shared->lock);
    }
    if (counts != none) {
      scanned.tables.push_back(counts);
    }
  }
  dshash_seq_term(&scan);
}

// May raise. Creates the table's entry, and the database's, without which autovacuum never visits.
inline void AddRowCounts(const caches::TableCounts& counts) {
  pgstat_get_entry_ref(PGSTAT_KIND_DATABASE, counts.database, InvalidOid, true, nullptr);
  PgStat_EntryRef* entry =
      pgstat_get_entry_ref_locked(PGSTAT_KIND_RELATION, counts.database, counts.table, false);
  const RowCounters counters = CountersOf(entry->shared_stats);
  counters.live += counts.live;
  counters.dead += counts.dead;
  counters.inserted += counts.inserted;
  counters.changed += counts.changed;
  pgstat_unlock_entry(entry);
}

// May raise. The entry of a dropped table stays allocated until every process that has added to it
// makes another lookup.
inline void ReleaseDroppedStatistics() {
  pgstat_get_entry_ref(PGSTAT_KIND_DATABASE, InvalidOid, InvalidOid, false, nullptr);
}

}  // namespace pgquorum::compat
