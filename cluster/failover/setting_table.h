// The types of cluster settings, and the table that binds registry entries to struct members.
// scripts/cluster_settings.py writes one DefineSetting call for each entry.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace pgquorum::failover {

enum class SettingUnit { kNone, kMilliseconds, kBytes };

// Each type parses a value (nullopt: not allowed), formats one, and describes what it allows.
struct BoolSetting {
  using Value = bool;
  static std::optional<bool> Parse(std::string_view text);
  static std::string Format(bool value) { return value ? "on" : "off"; }
  static std::string Allowed() { return "on, off"; }
};

// The text of a time is in milliseconds, its value in nanoseconds.
struct IntSetting {
  using Value = int64_t;
  int64_t min;
  int64_t max;
  SettingUnit unit;
  std::optional<int64_t> Parse(std::string_view text) const;
  std::string Format(int64_t value) const;
  std::string Allowed() const;
  std::string_view UnitName() const;
};

struct RealSetting {
  using Value = double;
  double min;
  double max;
  std::optional<double> Parse(std::string_view text) const;
  static std::string Format(double value);
  std::string Allowed() const { return Format(min) + " to " + Format(max); }
};

struct StringSetting {
  using Value = std::string;
  static std::optional<std::string> Parse(std::string_view text) { return std::string(text); }
  static std::string Format(const std::string& value) { return value; }
  static std::string Allowed() { return "any text"; }
};

// The value is the index of the word.
struct EnumSetting {
  using Value = std::size_t;
  std::vector<std::string_view> words;
  std::optional<std::size_t> Parse(std::string_view text) const;
  std::string Format(std::size_t value) const { return std::string(words[value]); }
  std::string Allowed() const;
};

template <typename Struct>
struct SettingDefinition {
  std::string_view name;
  std::vector<std::string_view> aliases;
  std::string_view unit;
  std::string allowed;
  // Returns false, and changes nothing, for a value that is not allowed.
  std::function<bool(Struct&, std::string_view)> set;
  std::function<std::string(const Struct&)> get;
};

template <typename Struct, typename Member, typename Type>
SettingDefinition<Struct> DefineSetting(std::string_view name,
                                        std::vector<std::string_view> aliases,
                                        Member Struct::*member, const Type& type) {
  auto set = [member, type](Struct& values, std::string_view text) {
    const auto value = type.Parse(text);
    if (value) {
      values.*member = static_cast<Member>(*value);
    }
    return value.has_value();
  };
  auto get = [member, type](const Struct& values) {
    return type.Format(static_cast<typename Type::Value>(values.*member));
  };
  std::string_view unit;
  if constexpr (requires { type.UnitName(); }) {
    unit = type.UnitName();
  }
  return {name, std::move(aliases), unit, type.Allowed(), set, get};
}

template <typename Struct>
using SettingTable = std::vector<SettingDefinition<Struct>>;

// Finds a setting by its name or an alias; null if there is none.
template <typename Struct>
const SettingDefinition<Struct>* FindSetting(const SettingTable<Struct>& table,
                                             std::string_view name) {
  for (const SettingDefinition<Struct>& setting : table) {
    if (setting.name == name || std::ranges::count(setting.aliases, name) > 0) {
      return &setting;
    }
  }
  return nullptr;
}

}  // namespace pgquorum::failover

#include "base/pure.h"
