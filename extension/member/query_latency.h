// Times the statements of clients, from the arrival of their message to their end, and through the
// commit if they end the transaction. Neither function raises.
#pragma once

namespace pgquorum::member::query_latency {

// After the executor or a utility statement has run, also a nested one.
void NoteWork();
void EndTransaction(bool committed);

}  // namespace pgquorum::member::query_latency
