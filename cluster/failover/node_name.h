// Node names where letter case or hyphens cannot be told apart.
#pragma once

#include <string>
#include <string_view>

namespace pgquorum::failover {

// Lower case, with underscores for hyphens: what a replication slot's name allows. PostgreSQL also
// ignores case in the names of standbys, so no two members have the same normalized name.
inline std::string NormalizedName(std::string_view name) {
  std::string normalized(name);
  for (char& c : normalized) {
    if (c == '-') {
      c = '_';
    } else if (c >= 'A' && c <= 'Z') {
      c = static_cast<char>(c - 'A' + 'a');
    }
  }
  return normalized;
}

}  // namespace pgquorum::failover

#include "base/pure.h"
