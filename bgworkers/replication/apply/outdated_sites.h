// Which sites have the SQL objects of release 0.2.0 or older. Such a site clears no references and
// displaces no rows without a key, so the others must not either.
#pragma once

namespace pgquorum::replication::server {

// Whether none has, this one included. It does not change within a transaction. Raises.
bool AllSitesAreCurrent();

// For an apply worker, outside of transactions: asks its peer over the link, before it streams.
void NotePeerRelease();
// While it streams: asks again now and then, as long as the peer is outdated. It stays so until
// all that it wrote before its update is applied here.
void WatchPeerRelease();

}  // namespace pgquorum::replication::server
