// Values as PostgreSQL's configuration files and libpq's connection strings read them.
#pragma once

#include <string>
#include <string_view>

namespace pgquorum {

// For postgresql.conf, where a line feed must not stand inside quotes but has an escape. No setting
// can hold a zero byte; it is left out.
inline std::string QuoteSetting(std::string_view value) {
  std::string quoted = "'";
  for (const char c : value) {
    if (c == '\n') {
      quoted += "\\n";
    } else if (c != '\0') {
      quoted.append(c == '\'' || c == '\\' ? 2 : 1, c);
    }
  }
  return quoted + "'";
}

inline std::string QuoteConninfo(std::string_view value) {
  std::string quoted = "'";
  for (const char c : value) {
    quoted.append(c == '\'' || c == '\\' ? "\\" : "").push_back(c);
  }
  return quoted + "'";
}

}  // namespace pgquorum

#include "base/pure.h"
