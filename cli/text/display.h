// Text as a terminal shows it: widths, colors, tables and progress bars.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::cli {

enum class Tone { kPlain, kGood, kBad, kDim, kWarning };

struct Cell {
  std::string text;
  Tone tone = Tone::kPlain;
  bool align_right = false;
};

// Replaces with '?' what a terminal would obey instead of showing: control characters other than
// newline and tab, bidirectional overrides, and bytes that are not UTF-8.
std::string Printable(std::string_view text);

// The same for one line: newlines and tabs become blanks, and trailing blanks go.
std::string OneLine(std::string_view text);

// Columns that one printable line takes: two for a wide character, none for a combining one.
std::size_t DisplayWidth(std::string_view text);

std::string Paint(const std::string& text, Tone tone, bool color);

// Columns padded to their widest cell. Every cell goes through OneLine().
std::string FormatTable(const std::vector<std::string>& header,
                        const std::vector<std::vector<Cell>>& rows, bool color);

// "512 B", "1.5 MiB".
std::string FormatBytes(int64_t bytes);

// "[#####...............]  25%  1.0 GiB of 4.0 GiB"; only the amount while `total` is 0.
std::string FormatProgress(int64_t done, int64_t total);

std::string JoinWords(const std::vector<std::string>& words, std::string_view separator);

}  // namespace pgquorum::cli
