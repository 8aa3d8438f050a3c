#include "backup/text.h"

#include <algorithm>
#include <charconv>

#include "base/pure.h"

namespace pgquorum::backup {

using failover::Lsn;

std::optional<uint64_t> ParseUnsigned(std::string_view text, int base) {
  uint64_t value = 0;
  const char* end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, value, base);
  return error == std::errc() && stop == end ? std::optional(value) : std::nullopt;
}

std::optional<Lsn> ParseLsn(std::string_view text) {
  const std::size_t slash = text.find('/');
  if (slash == std::string_view::npos) {
    return std::nullopt;
  }
  const std::optional<uint64_t> high = ParseUnsigned(text.substr(0, slash), 16);
  const std::optional<uint64_t> low = ParseUnsigned(text.substr(slash + 1), 16);
  return high && low && *high <= UINT32_MAX && *low <= UINT32_MAX
             ? std::optional(Lsn(*high << 32 | *low))
             : std::nullopt;
}

std::string_view TakeLine(std::string_view& text) {
  const std::string_view line = text.substr(0, text.find('\n'));
  text.remove_prefix(std::min(line.size() + 1, text.size()));
  return line;
}

bool HasControlCharacter(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return static_cast<unsigned char>(c) < ' '; });
}

bool IsRestorePointName(std::string_view name) {
  constexpr std::size_t kMaxBytes = 63;
  return !name.empty() && name.size() <= kMaxBytes && !HasControlCharacter(name);
}

}  // namespace pgquorum::backup
