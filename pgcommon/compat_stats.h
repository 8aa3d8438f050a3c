// The counts in PostgreSQL's cumulative statistics that autovacuum goes by, for a process without a
// database. Their layout is internal and differs between versions.
#pragma once

#include <vector>

#include "pgcommon/pg.h"

extern "C" {
#include "utils/pgstat_internal.h"
}

namespace pgquorum::compat {

struct RowCounts {
  Oid database;
  Oid table;
  int64 dead;
  int64 inserted;
  int64 changed;
};

// Adds `more` to the entry's counts, or sets them to 0. Returns what they were.
inline RowCounts ChangeRowCounts(const PgStatShared_HashEntry& entry, const RowCounts* more) {
  auto* shared = static_cast<PgStatShared_Relation*>(dsa_get_address(pgStatLocal.dsa, entry.body));
  PgStat_StatTabEntry& stats = shared->stats;
#if PG_VERSION_NUM >= 160000
  PgStat_Counter& dead = stats.dead_tuples;
  PgStat_Counter& inserted = stats.ins_since_vacuum;
  PgStat_Counter& changed = stats.mod_since_analyze;
#else
  PgStat_Counter& dead = stats.n_dead_tuples;
  PgStat_Counter& inserted = stats.inserts_since_vacuum;
  PgStat_Counter& changed = stats.changes_since_analyze;
#endif
#if PG_VERSION_NUM >= 180000
  const auto table = static_cast<Oid>(entry.key.objid);
#else
  const Oid table = entry.key.objoid;
#endif
  LWLockAcquire(&shared->header.lock, LW_EXCLUSIVE);
  const RowCounts before = {entry.key.dboid, table, dead, inserted, changed};
  dead = more != nullptr ? dead + more->dead : 0;
  inserted = more != nullptr ? inserted + more->inserted : 0;
  changed = more != nullptr ? changed + more->changed : 0;
  LWLockRelease(&shared->header.lock);
  return before;
}

// Of all tables that have any; they are 0 afterwards.
inline std::vector<RowCounts> TakeRowCounts() {
  std::vector<RowCounts> all;
  dshash_seq_status scan;
  dshash_seq_init(&scan, pgStatLocal.shared_hash, false);
  while (const auto* entry = static_cast<PgStatShared_HashEntry*>(dshash_seq_next(&scan))) {
    if (!entry->dropped && entry->key.kind == PGSTAT_KIND_RELATION) {
      const RowCounts counts = ChangeRowCounts(*entry, nullptr);
      if (counts.dead != 0 || counts.changed != 0) {
        all.push_back(counts);
      }
    }
  }
  dshash_seq_term(&scan);
  return all;
}

// Nothing happens for a table without statistics.
inline void AddRowCounts(const RowCounts& counts) {
  const PgStat_HashKey key = {PGSTAT_KIND_RELATION, counts.database, counts.table};
  auto* entry =
      static_cast<PgStatShared_HashEntry*>(dshash_find(pgStatLocal.shared_hash, &key, false));
  if (entry == nullptr) {
    return;
  }
  if (!entry->dropped) {
    ChangeRowCounts(*entry, &counts);
  }
  dshash_release_lock(pgStatLocal.shared_hash, entry);
}

}  // namespace pgquorum::compat
