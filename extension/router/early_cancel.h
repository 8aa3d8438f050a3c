// A cancel can arrive while a backend still takes its client over. It is kept for the client's
// request: the server would forget it between two messages, or fail the router's own statement.
#pragma once

namespace pgquorum::router::server {

void CancelNextRequest();
// The next request is the router's, and reopens the client's transaction.
void ExpectHiddenRequest();
// After a command of the router, which has run with cancels held.
void KeepPendingCancel();

// Before a statement runs or commits.
void RaiseEarlyCancel();
// Before each ReadyForQuery.
void EndEarlyCancel();

}  // namespace pgquorum::router::server
