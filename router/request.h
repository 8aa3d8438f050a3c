// A look at a client's next request, before a backend is chosen for it.
#pragma once

#include <optional>
#include <string_view>

#include "router/prepared.h"

namespace pgquorum::router {

struct RequestOutline {
  std::string_view sql;  // of its first statement; empty if unknown
  // It is all in the buffer, and the client expects nothing before its end: it can be sent again.
  bool repeatable = false;
  bool only_prepares = false;  // it parses or describes, and runs nothing
  bool only_begins = false;    // it runs `sql` alone, which is a BEGIN
  bool ends_first = false;     // it runs a COMMIT or ROLLBACK before anything else
};

// `input` begins with a message.
RequestOutline OutlineRequest(std::string_view input, const ClientStatements& statements);

}  // namespace pgquorum::router

#include "base/pure.h"
