// The state of a pooled backend that cannot move to another one.
#pragma once

namespace pgquorum::router::server {

// Between transactions: why the client must keep this backend, or null. May run a transaction.
const char* PinReason();

// For state that cannot be seen, and so never ends. `reason` is a literal.
void PinForGood(const char* reason);

// A statement may have created or removed a listener, prepared statement, cursor or temporary
// object.
void RecheckPins();

// Whether currval() or lastval() may have a value.
bool UsedSequences();
void NoteSequenceUse();
void ForgetSequences();

}  // namespace pgquorum::router::server
