// A database with shard groups grants CONNECT to the role pgquorum_coordinator. That mark can be
// read without a connection to the database, reaches the standbys, and goes with DROP DATABASE.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/pg_list.h"
}

namespace pgquorum::sharding {

// Both need a transaction.
bool IsOwnDatabaseMarked();
// Their OIDs. The list also has each database whose privileges are too long to be read from here.
List* MarkedDatabases();

}  // namespace pgquorum::sharding
