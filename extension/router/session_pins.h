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

// The search for pins must see the backend's own objects, not the client's.
bool IsSearchingPins();

// Between transactions. False: `work` has raised an error.
bool TryInOwnTransaction(void (*work)());

// For a router of release 0.2.0, which cannot carry them: whether currval() or lastval() may have a
// value.
bool UsedSequences();
void NoteSequenceUse();
void ForgetSequences();

}  // namespace pgquorum::router::server
