// Blanks and comments of SQL text, as PostgreSQL's scanner reads them.
#pragma once

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>

namespace pgquorum {

// The offset behind the comment that opens at `at`; nullopt if it is not closed. Comments nest.
inline std::optional<std::size_t> EndOfBlockComment(std::string_view text, std::size_t at) {
  for (std::size_t depth = 0; at < text.size();) {
    const std::string_view pair = text.substr(at, 2);
    if (pair != "/*" && pair != "*/") {
      ++at;
      continue;
    }
    at += 2;
    depth = pair == "/*" ? depth + 1 : depth - 1;
    if (depth == 0) {
      return at;
    }
  }
  return std::nullopt;
}

// Stops at a comment that is not closed, so that it cannot hide the rest.
inline std::size_t SkipBlanksAndComments(std::string_view text, std::size_t at) {
  for (;;) {
    at = std::min(text.find_first_not_of(" \t\n\r\f\v", at), text.size());
    if (text.substr(at).starts_with("--")) {
      at = text.find_first_of("\n\r", at);
      continue;
    }
    const auto end = text.substr(at).starts_with("/*") ? EndOfBlockComment(text, at) : std::nullopt;
    if (!end) {
      return at;
    }
    at = *end;
  }
}

}  // namespace pgquorum

#include "base/pure.h"
