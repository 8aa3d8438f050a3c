// Lets a standby's session wait for the prepared branches on its chunks. A commit that is visible
// anywhere is prepared everywhere, so a snapshot after the wait has it.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

void NoteWrittenChunk(int chunk);
// Before PREPARE TRANSACTION. Takes a lock for each written chunk, which the branch keeps through
// restarts and failovers.
void MarkBranch();
void ForgetWrittenChunks();

// Op::kAwaitBranches
void AwaitBranches(int timeout_ms, StringInfo in);
void AwaitAllBranches(int timeout_ms);

}  // namespace pgquorum::sharding
