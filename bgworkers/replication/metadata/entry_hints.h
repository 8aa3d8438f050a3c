// What the processes of a server tell each other of tombstones and row states (catalogue.h), to
// spare a search in their indexes.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "storage/itemptr.h"
}

namespace pgquorum::replication::server {

// Writes of entries since the server's start; several tables share a count.
void CountEntryPut(Oid relation);
uint64_t EntriesPut(Oid relation);

// Where the entry with this hash was last seen; invalid: nobody remembers. Any other entry may be
// there by now, or none, and the block may be gone. A new hint takes the place of an older one.
ItemPointerData HintedPlace(uint64_t hash);
void HintPlace(uint64_t hash, ItemPointerData place);

}  // namespace pgquorum::replication::server
