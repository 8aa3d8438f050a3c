#include "cli/text/display.h"

#include <algorithm>
#include <clocale>
#include <cstdio>
#include <cwchar>
#include <iterator>

namespace pgquorum::cli {
namespace {

struct Character {
  char32_t code = 0;  // 0 also for a byte that begins no valid sequence
  std::size_t bytes = 1;
};

Character FirstCharacter(std::string_view text) {
  const auto lead = static_cast<unsigned char>(text[0]);
  if (lead < 0x80) {
    return {lead, 1};
  }
  const std::size_t bytes = lead >= 0xF0 ? 4 : lead >= 0xE0 ? 3 : 2;
  if (lead < 0xC2 || lead > 0xF4 || text.size() < bytes) {
    return {};
  }
  char32_t code = lead & (0x7FU >> bytes);
  for (std::size_t i = 1; i < bytes; ++i) {
    const auto next = static_cast<unsigned char>(text[i]);
    if ((next & 0xC0) != 0x80) {
      return {};
    }
    code = code << 6 | (next & 0x3FU);
  }
  constexpr char32_t kShortest[] = {0, 0, 0x80, 0x800, 0x10000};
  const bool valid = code >= kShortest[bytes] && code <= 0x10FFFF && code >> 11 != 0xD800 >> 11;
  return valid ? Character{code, bytes} : Character{};
}

bool IsControl(char32_t code) {
  return (code < 0x20 && code != '\n' && code != '\t') || (code >= 0x7F && code <= 0x9F) ||
         (code >= 0x2028 && code <= 0x202E) || (code >= 0x2066 && code <= 0x2069);
}

const char* ColorCode(Tone tone) {
  switch (tone) {
    case Tone::kGood:
      return "\033[32m";
    case Tone::kBad:
      return "\033[31m";
    case Tone::kDim:
      return "\033[2m";
    case Tone::kWarning:
      return "\033[33m";
    case Tone::kPlain:
      break;
  }
  return "";
}

std::string FormatRow(const std::vector<Cell>& row, const std::vector<std::size_t>& widths,
                      bool color) {
  std::string line;
  for (std::size_t i = 0; i < row.size(); ++i) {
    const std::string padding(widths[i] - DisplayWidth(row[i].text), ' ');
    const std::string text = Paint(row[i].text, row[i].tone, color);
    line += row[i].align_right ? padding + text : text + padding;
    line += "  ";
  }
  line.erase(line.find_last_not_of(' ') + 1);
  return line + "\n";
}

}  // namespace

std::string Printable(std::string_view text) {
  std::string shown;
  while (!text.empty()) {
    const Character character = FirstCharacter(text);
    shown += IsControl(character.code) ? "?" : text.substr(0, character.bytes);
    text.remove_prefix(character.bytes);
  }
  return shown;
}

std::string OneLine(std::string_view text) {
  std::string line = Printable(text);
  std::replace(line.begin(), line.end(), '\n', ' ');
  std::replace(line.begin(), line.end(), '\t', ' ');
  line.erase(line.find_last_not_of(' ') + 1);
  return line;
}

std::size_t DisplayWidth(std::string_view text) {
  // The output is UTF-8 whatever the locale. Without this one, every character counts as one.
  static const locale_t kUtf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
  const locale_t before = uselocale(kUtf8);
  std::size_t width = 0;
  while (!text.empty()) {
    const Character character = FirstCharacter(text);
    const int columns = wcwidth(static_cast<wchar_t>(character.code));
    width += columns < 0 ? 1 : static_cast<std::size_t>(columns);
    text.remove_prefix(character.bytes);
  }
  uselocale(before);
  return width;
}

std::string Paint(const std::string& text, Tone tone, bool color) {
  return color && tone != Tone::kPlain ? ColorCode(tone) + text + "\033[0m" : text;
}

std::string FormatTable(const std::vector<std::string>& header,
                        const std::vector<std::vector<Cell>>& rows, bool color) {
  std::vector<std::vector<Cell>> table(1);
  for (std::size_t i = 0; i < header.size(); ++i) {
    const bool align_right = !rows.empty() && i < rows[0].size() && rows[0][i].align_right;
    table[0].push_back({header[i], Tone::kDim, align_right});
  }
  table.insert(table.end(), rows.begin(), rows.end());
  std::vector<std::size_t> widths(header.size());
  for (std::vector<Cell>& row : table) {
    row.resize(header.size());
    for (std::size_t i = 0; i < row.size(); ++i) {
      row[i].text = OneLine(row[i].text);
      widths[i] = std::max(widths[i], DisplayWidth(row[i].text));
    }
  }
  std::string text;
  for (const std::vector<Cell>& row : table) {
    text += FormatRow(row, widths, color);
  }
  return text;
}

std::string FormatBytes(int64_t bytes) {
  constexpr const char* kUnits[] = {"B", "KiB", "MiB", "GiB", "TiB"};
  auto amount = static_cast<double>(bytes);
  std::size_t unit = 0;
  for (; amount >= 1024 && unit + 1 < std::size(kUnits); ++unit) {
    amount /= 1024;
  }
  char text[40];
  std::snprintf(text, sizeof(text), "%.*f %s", unit == 0 ? 0 : 1, amount, kUnits[unit]);
  return text;
}

std::string FormatProgress(int64_t done, int64_t total) {
  if (total <= 0) {
    return FormatBytes(done);
  }
  constexpr std::size_t kBarWidth = 20;
  const double share = std::clamp(static_cast<double>(done) / static_cast<double>(total), 0.0, 1.0);
  const auto filled = static_cast<std::size_t>(share * kBarWidth);
  const std::string percent = std::to_string(static_cast<int>(share * 100));
  return "[" + std::string(filled, '#') + std::string(kBarWidth - filled, '.') + "]" +
         std::string(4 - percent.size(), ' ') + percent + "%  " + FormatBytes(done) + " of " +
         FormatBytes(total);
}

std::string JoinWords(const std::vector<std::string>& words, std::string_view separator) {
  std::string text;
  for (std::size_t i = 0; i < words.size(); ++i) {
    text.append(i == 0 ? "" : separator).append(words[i]);
  }
  return text;
}

}  // namespace pgquorum::cli
