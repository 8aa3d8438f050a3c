// The errors that the router itself gives an authenticated client.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "router/wire.h"

namespace pgquorum::router {

inline Status LostTransaction() {
  return Status::Error("40001", "the transaction was rolled back because its server is gone")
      .WithHint("Retry the transaction.");
}

inline Status MisplacedTransaction() {
  return Status::Error("40001", "the statement cannot run on the node that serves this transaction")
      .WithHint("Retry the transaction: it then runs where it can.");
}

inline Status UnknownOutcome(const std::string& detail) {
  return Status::Error("08007", "the server connection was lost during the request")
      .WithDetail(!detail.empty() ? detail : "The request may or may not have been committed.");
}

inline Status Shutdown(const char* detail) {
  return Status::Error("57P01", "terminating connection due to administrator command")
      .WithDetail(detail);
}

inline Status Cancelled() {
  return Status::Error("57014", "canceling statement due to user request");
}

inline Status LostState() {
  return Shutdown("The server that held the state of this session is gone.");
}

inline Status StatementsTooLarge() {
  return Status::Error("54000", "prepared statements are too large for the router")
      .WithDetail("One may have 16 MB, and all of a client together 64 MB.");
}

// The server's message for changed columns. Drivers know it by its routine, and prepare again.
inline std::string StaleStatementError() {
  using namespace std::string_view_literals;
  return Frame('E',
               "SERROR\0VERROR\0C0A000\0Mcached plan must not change result type\0"
               "RRevalidateCachedQuery\0\0"sv);
}

}  // namespace pgquorum::router

#include "base/pure.h"
