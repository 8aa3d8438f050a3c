// Which locks of a transaction on the primary concern the other instances.
#pragma once

#include <span>

#include "pgcommon/pg.h"

extern "C" {
#include "storage/lockdefs.h"
}

namespace pgquorum::fusion::server {

// Standbys may write it, so every mode that keeps writers out concerns them. Of any other relation,
// only ACCESS EXCLUSIVE does. Raises.
bool NeedsFence(Oid relation);

struct LockedRelation {
  Oid id;
  LOCKMODE mode;  // the strongest
  bool needs_fence;
  int rank;
};

// In the order in which queries lock them; from palloc(). Raises.
std::span<LockedRelation> LockedRelations(LOCKMODE weakest);

// Before a relation is dropped: its lock outlasts its catalog entry. Raises.
void NoteDroppedRelation(Oid relation);
void ForgetDroppedRelations();

}  // namespace pgquorum::fusion::server
