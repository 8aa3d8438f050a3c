// What a peer's sender says: batches of changes, and how far everybody is.
#pragma once

#include <string>

namespace pgquorum::replication::server {

// One message of the peer, in g->message.
void TakeMessage(int length);

// Applies a batch that is due, unless it is in the tables already; in parts when others apply it.
// False: there is more of it, once they have time.
bool TakeBatch(std::string& bytes);
bool ContinueBatch();

// Nothing is left of the transaction that was being taken.
void GiveUpStream();

}  // namespace pgquorum::replication::server
