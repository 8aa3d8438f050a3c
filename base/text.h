// Text helpers that do not depend on the locale.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace pgquorum {

inline std::string AsciiLower(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  return lower;
}

// Every other byte becomes a question mark.
inline std::string PrintableAscii(std::string_view text) {
  std::string printable(text);
  for (char& c : printable) {
    c = c >= ' ' && c <= '~' ? c : '?';
  }
  return printable;
}

// In the input syntax of text[].
inline std::string TextArrayLiteral(const std::vector<std::string>& elements) {
  std::string text = "{";
  for (const std::string& element : elements) {
    text += text.size() == 1 ? "\"" : ",\"";
    for (const char c : element) {
      text.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
    }
    text += '"';
  }
  return text + "}";
}

}  // namespace pgquorum

#include "base/pure.h"
