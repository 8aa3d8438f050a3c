// The coordinator computes a scan's values before any row is read, but one server fails only for
// a value that some row needs. So an error waits until a group evaluates that parameter.
#pragma once

#include "extension/sharding/nodes.h"
#include "extension/sharding/table/rows.h"
#include "pgcommon/subtransaction.h"

namespace pgquorum::sharding {

// Whether it says nothing about the server or the transaction.
bool IsErrorOfValue(const ErrorData* error);

// For values that the query may never need. Returns such an error, or null.
template <typename F>
ErrorData* EvaluateAhead(F evaluate) {
  if (IsInParallelMode()) {  // which allows no subtransaction
    evaluate();
    return nullptr;
  }
  FlushInserts();  // or the error of a queued write could be taken for one of the value
  ErrorData* error = pg::CatchInSubtransaction(evaluate);
  if (error != nullptr && !IsErrorOfValue(error)) {
    ReThrowError(error);
  }
  return error;
}

struct DeferredError {
  int parameter;
  Node* value;
  ErrorData* error;
};

// The text of a fragment that fails where it evaluates the parameter of a `deferred` error.
const char* WithFailingParameters(const char* sql, const List* deferred);
// The error that such a failure stands for. Any other `failure` is returned.
ErrorData* OriginalError(const List* deferred, ErrorData* failure);

template <typename F>
void WithDeferredErrors(const List* deferred, F run_fragment) {
  if (deferred == NIL) {
    run_fragment();
  } else if (ErrorData* failure = pg::Catch(run_fragment)) {
    ReThrowError(OriginalError(deferred, failure));
  }
}

}  // namespace pgquorum::sharding
