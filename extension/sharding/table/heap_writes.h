// The rows of an ordinary table that a foreign key's trigger will be called for. PostgreSQL does
// not show its queue of triggers, so they are read from the pages that follow the present row,
// and from those in shared buffers that have changed after it. A row that is missed gets its own
// call.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::sharding {

struct HeapWrite {
  ItemPointerData tid = {};  // of the old row, if there is one
  CommandId command = InvalidCommandId;
  TupleTableSlot* old_row = nullptr;
  TupleTableSlot* new_row = nullptr;
  bool replaces_own = false;  // the transaction has written the old row too
  bool settled = false;
};

// Does the trigger's work for a list of HeapWrite, and marks those for which nothing is left.
// A child's rows are alive, and may be of later commands. A parent's are all of one command.
using SettleWrites = void (*)(const TriggerData& call, const List* writes);

// The first command after the batch that has settled this call's row, or InvalidCommandId.
CommandId SettleHeapWrite(const TriggerData& call, SettleWrites settle);
// At the end of the transaction.
void ForgetHeapWrites();

}  // namespace pgquorum::sharding
