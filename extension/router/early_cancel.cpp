#include "extension/router/early_cancel.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "tcop/tcopprot.h"
}

#include <utility>

namespace pgquorum::router::server {
namespace {

bool g_cancelled = false;
bool g_hidden_request = false;

}  // namespace

void CancelNextRequest() {
  g_cancelled = true;
}

void ExpectHiddenRequest() {
  g_hidden_request = true;
}

// The count is set, not lowered: any error resets it.
void KeepPendingCancel() {
  QueryCancelHoldoffCount = g_hidden_request ? 1 : 0;
  g_cancelled = g_cancelled || QueryCancelPending;
}

void RaiseEarlyCancel() {
  if (g_cancelled && !g_hidden_request && debug_query_string != nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_QUERY_CANCELED), errmsg("canceling statement due to user request")));
  }
}

void EndEarlyCancel() {
  if (std::exchange(g_hidden_request, false)) {
    KeepPendingCancel();
  } else {
    g_cancelled = false;
  }
}

}  // namespace pgquorum::router::server
