// A word of its own for a speculative row, like a subtransaction's. If the row is taken back, the
// word aborts, and who waits for the row on any instance goes on. Defined in transaction.cpp.
#pragma once

#include "extension/fusion/engine/transaction.h"

namespace pgquorum::fusion::server {

// An error before the end aborts the word with the current subtransaction.
Writer BeginSpeculation(uint32_t command);
void EndSpeculation(TxWord word, bool succeeded);

}  // namespace pgquorum::fusion::server
