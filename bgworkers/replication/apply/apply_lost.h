// A site that is lost: what it had sent to some of the others reaches all of them, as the
// transactions that it was. Its worker goes on with what has come here, and then with what another
// site has received more of it (sql/replication/replication_survivors.sql says which).
#pragma once

namespace pgquorum::replication::server {

// Fills in g->until and g->conninfo; false: that site is not lost, or nothing is missing.
bool ReadLost();

// Applies what is here, then opens the stream of the site that has more.
void ConnectToKeeper();

// All of it is in the tables: lets the others know, and ends the process.
[[noreturn]] void FinishLost();

// In the stream from the keeper: finishes at the end, and raises if the keeper stops before it.
void WatchKeeper(bool applying);

}  // namespace pgquorum::replication::server
