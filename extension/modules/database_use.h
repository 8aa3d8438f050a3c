// Activates the capabilities that the session's database uses, where no setting names them. Opening
// a distributed or a fusion table does so by itself; these functions come before what opens none.
// If the module is not available, they refuse what would bypass it.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::modules {

// When the process has opened its database: a coordinator's sessions need sharding from the start.
void WatchCoordinatorMark();

// The database's row in pg_database has changed since the mark was read.
extern bool g_mark_is_stale;
void ReadCoordinatorMark();

// Before each statement: the database may have got its first shard group.
inline void FollowCoordinatorMark() {
  if (unlikely(g_mark_is_stale)) {
    ReadCoordinatorMark();
  }
}

// A primary splits an aggregate over its standbys with the module of distributed tables.
void FollowParallelQuery(const Query& query, const char* text);

// Before a query: a site's reads may have to wait for the other sites.
void FollowReadLevel();

// Before a query or COPY writes the table.
void FollowTableWrite(Oid table);

void FollowUtility(const pg::UtilityCall& call);

// In the postmaster: the server has or had a fusion storage, but cannot load the module.
void NoteStorageWithoutModule();

}  // namespace pgquorum::modules
