// Turns a call of an SQL function into a request to the consensus worker. All of these may raise.
#pragma once

#include "pgcommon/pg.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::api {

// Sends the call's arguments to the worker's command `name` and returns its result. It waits
// `extra_wait_ms` longer than the argument `timeout` says.
Datum CallCommand(const char* name, FunctionCallInfo fcinfo, uint32_t extra_wait_ms = 0);

// A request of the session user, with the default timeout.
shared::RequestArguments Begin(shared::Verb verb);

// For a request that is not made from a function's own arguments.
void AddArgument(shared::RequestArguments& request, const char* name, const char* value);

// Calls `function` so that an error does not bring the statement into the server log.
Datum WithHiddenStatement(PGFunction function, FunctionCallInfo fcinfo);

// The interval argument at `index`, which must be positive; `what` names it in errors.
int64_t Milliseconds(FunctionCallInfo fcinfo, int index, const char* what);
void SetTimeout(shared::RequestArguments& arguments, FunctionCallInfo fcinfo, int index);

}  // namespace pgquorum::api
