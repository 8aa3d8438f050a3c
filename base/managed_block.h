// The lines between which pgquorum keeps its own in a configuration file of PostgreSQL.
#pragma once

#include <cctype>
#include <string_view>
#include <vector>

namespace pgquorum {

inline constexpr char kBlockBegin[] =
    "# BEGIN pgquorum: written by the pgquorum command; your own lines go outside of this block";
inline constexpr char kBlockEnd[] = "# END pgquorum";

namespace managed_block {

// Each with its line break.
inline std::vector<std::string_view> Lines(std::string_view text) {
  std::vector<std::string_view> lines;
  while (!text.empty()) {
    const std::size_t end = text.find('\n');
    const std::size_t length = end == std::string_view::npos ? text.size() : end + 1;
    lines.push_back(text.substr(0, length));
    text.remove_prefix(length);
  }
  return lines;
}

inline std::string_view TrimEnd(std::string_view line) {
  while (!line.empty() && std::isspace(static_cast<unsigned char>(line.back())) != 0) {
    line.remove_suffix(1);
  }
  return line;
}

// Begins like the block's first line, whatever a later version says after the colon.
inline bool IsBegin(std::string_view line) {
  return line.starts_with("# BEGIN pgquorum");
}

inline bool IsEnd(std::string_view line) {
  return TrimEnd(line) == kBlockEnd;
}

}  // namespace managed_block
}  // namespace pgquorum

#include "base/pure.h"
