// The lines between which pgquorum keeps its own in a configuration file of PostgreSQL.
#pragma once

#include <algorithm>
#include <cctype>
#include <string>
#include <string_view>
#include <vector>

#include "base/quoting.h"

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

// Whether the line with this number, from 1, lies in the block.
inline bool Contains(std::string_view text, std::size_t number) {
  const std::vector<std::string_view> lines = Lines(text);
  bool inside = false;
  for (std::size_t i = 0; i < number && i < lines.size(); ++i) {
    inside = (inside || IsBegin(lines[i])) && !IsEnd(lines[i]);
  }
  return inside;
}

// The comment by which the block in postgresql.conf records a value that it was made to override.
inline std::string ReplacedNote(const std::string& name, std::string_view value) {
  return "# replaces " + name + " = " + QuoteSetting(value);
}

struct Line {
  std::string name;  // in lower case
  std::string value;
  std::string place;  // FILE:LINE
  bool in_block = false;
};

// A sentence for each line that would be in force but for the block in `text`, unless that was made
// to override it. `lines` are the assignments of all the user's files, in the order of reading.
inline std::vector<std::string> OverriddenLines(const std::vector<Line>& lines,
                                                std::string_view text) {
  std::vector<std::string> found;
  for (auto ours = lines.begin(); ours != lines.end(); ++ours) {
    const auto same = [&](const Line& line) { return line.name == ours->name; };
    if (!ours->in_block || std::any_of(ours + 1, lines.end(), same)) {
      continue;
    }
    const auto theirs = std::find_if(std::make_reverse_iterator(ours), lines.rend(), same);
    if (theirs != lines.rend() && !theirs->in_block && theirs->value != ours->value &&
        text.find(ReplacedNote(ours->name, theirs->value)) == std::string_view::npos) {
      found.push_back(theirs->place + ": \"" + ours->name + "\" has no effect. Change it in " +
                      "pgquorum's block, at " + ours->place + ".");
    }
  }
  return found;
}

}  // namespace managed_block
}  // namespace pgquorum

#include "base/pure.h"
