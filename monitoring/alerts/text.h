// ASCII helpers that do not depend on the locale.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

namespace pgquorum::alerts {

inline bool IsDigit(char c) {
  return c >= '0' && c <= '9';
}

inline bool IsLetter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

inline bool IsPrintable(char c) {
  return c >= ' ' && c <= '~';
}

// Not empty, and only letters, digits and characters of `others`.
inline bool IsWord(std::string_view text, std::string_view others) {
  return !text.empty() && std::all_of(text.begin(), text.end(), [others](char c) {
    return IsLetter(c) || IsDigit(c) || others.find(c) != std::string_view::npos;
  });
}

// At most `limit` bytes, with '?' for all but printable ASCII: safe in a header, in a log line and
// in any database encoding.
inline std::string Printable(std::string_view text, std::size_t limit) {
  std::string printable(text.substr(0, limit));
  std::replace_if(
      printable.begin(), printable.end(), [](char c) { return !IsPrintable(c); }, '?');
  return printable;
}

}  // namespace pgquorum::alerts

#include "base/pure.h"
