#include "cluster/failover/setting_table.h"

#include <array>
#include <charconv>
#include <cstdlib>
#include <span>

#include "cluster/failover/ids.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// The units of PostgreSQL's own settings, as multiples of `unit`.
std::optional<int64_t> Factor(SettingUnit unit, std::string_view text) {
  using Pair = std::pair<std::string_view, int64_t>;
  static constexpr Pair kTimes[] = {{"", 1},         {"ms", 1},        {"s", 1000},
                                    {"min", 60'000}, {"h", 3'600'000}, {"d", 86'400'000}};
  static constexpr Pair kSeconds[] = {{"", 1}, {"s", 1}, {"min", 60}, {"h", 3600}, {"d", 86'400}};
  static constexpr Pair kSizes[] = {{"", 1},         {"B", 1},        {"kB", 1 << 10},
                                    {"MB", 1 << 20}, {"GB", 1 << 30}, {"TB", int64_t{1} << 40}};
  static constexpr Pair kPlain[] = {{"", 1}};
  std::span<const Pair> pairs = kPlain;
  if (unit == SettingUnit::kMilliseconds) {
    pairs = kTimes;
  } else if (unit == SettingUnit::kSeconds) {
    pairs = kSeconds;
  } else if (unit == SettingUnit::kBytes) {
    pairs = kSizes;
  }
  for (const auto& [name, factor] : pairs) {
    if (name == text) {
      return factor;
    }
  }
  return std::nullopt;
}

// "1500", "1500ms", "2 s", "16MB".
std::optional<int64_t> ParseNumber(SettingUnit unit, std::string_view text) {
  int64_t value = 0;
  auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc()) {
    return std::nullopt;
  }
  std::string_view rest = text.substr(static_cast<std::size_t>(end - text.data()));
  while (!rest.empty() && rest.front() == ' ') {
    rest.remove_prefix(1);
  }
  std::optional<int64_t> factor = Factor(unit, rest);
  int64_t product = 0;
  if (!factor || __builtin_mul_overflow(value, *factor, &product)) {
    return std::nullopt;
  }
  return product;
}

// What a member holds for one `unit`.
int64_t Scale(SettingUnit unit) {
  if (unit == SettingUnit::kSeconds) {
    return 1000 * kMs;
  }
  return unit == SettingUnit::kMilliseconds ? kMs : 1;
}

}  // namespace

std::optional<bool> BoolSetting::Parse(std::string_view text) {
  return text == "on" || text == "off" ? std::optional(text == "on") : std::nullopt;
}

std::optional<int64_t> IntSetting::Parse(std::string_view text) const {
  const std::optional<int64_t> number = ParseNumber(unit, text);
  if (!number || *number < min || *number > max) {
    return std::nullopt;
  }
  return *number * Scale(unit);
}

std::string IntSetting::Format(int64_t value) const {
  return std::to_string(value / Scale(unit));
}

std::string IntSetting::Allowed() const {
  const std::string suffix(unit == SettingUnit::kBytes ? "bytes" : UnitName());
  return std::to_string(min) + " to " + std::to_string(max) + (suffix.empty() ? "" : " " + suffix);
}

std::string_view IntSetting::UnitName() const {
  static constexpr std::array<std::string_view, 4> kNames = {"", "ms", "s", "B"};
  return kNames[static_cast<std::size_t>(unit)];
}

std::optional<double> RealSetting::Parse(std::string_view text) const {
  double value = 0;
  const char* last = text.data() + text.size();
  const auto [end, error] = std::from_chars(text.data(), last, value);
  // NaN fails both comparisons.
  const bool allowed = error == std::errc() && end == last && value >= min && value <= max;
  return allowed ? std::optional(value) : std::nullopt;
}

std::string RealSetting::Format(double value) {
  std::array<char, 32> text{};
  return {text.data(), std::to_chars(text.data(), text.data() + text.size(), value).ptr};
}

std::optional<std::size_t> EnumSetting::Parse(std::string_view text) const {
  const auto word = std::ranges::find(words, text);
  if (word == words.end()) {
    return std::nullopt;
  }
  return static_cast<std::size_t>(word - words.begin());
}

std::string EnumSetting::Allowed() const {
  std::string text;
  for (const std::string_view word : words) {
    text.append(text.empty() ? "" : ", ").append(word);
  }
  return text;
}

double SettingInfo::NumberOf(const std::string& text) const {
  switch (type) {
    case SettingType::kBool:
      return text == "on" ? 1 : 0;
    case SettingType::kEnum:
      return static_cast<double>(std::ranges::find(words, text) - words.begin());
    case SettingType::kString:
      return 0;
    default:
      return std::strtod(text.c_str(), nullptr);
  }
}

}  // namespace pgquorum::failover
