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

enum class SettingUnit { kNone, kMilliseconds, kSeconds, kBytes };
enum class SettingType { kBool, kInt, kReal, kString, kEnum };

// Each type parses a value (nullopt: not allowed), formats one, and describes what it allows.
struct BoolSetting {
  static constexpr SettingType kType = SettingType::kBool;
  using Value = bool;
  static std::optional<bool> Parse(std::string_view text);
  static std::string Format(bool value) { return value ? "on" : "off"; }
  static std::string Allowed() { return "on, off"; }
};

// The text of a time is in its unit, its value in nanoseconds.
struct IntSetting {
  static constexpr SettingType kType = SettingType::kInt;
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
  static constexpr SettingType kType = SettingType::kReal;
  using Value = double;
  double min;
  double max;
  std::optional<double> Parse(std::string_view text) const;
  static std::string Format(double value);
  std::string Allowed() const { return Format(min) + " to " + Format(max); }
};

struct StringSetting {
  static constexpr SettingType kType = SettingType::kString;
  using Value = std::string;
  static std::optional<std::string> Parse(std::string_view text) { return std::string(text); }
  static std::string Format(const std::string& value) { return value; }
  static std::string Allowed() { return "any text"; }
};

// The value is the index of the word.
struct EnumSetting {
  static constexpr SettingType kType = SettingType::kEnum;
  using Value = std::size_t;
  std::vector<std::string_view> words;
  std::optional<std::size_t> Parse(std::string_view text) const;
  std::string Format(std::size_t value) const { return std::string(words[value]); }
  std::string Allowed() const;
};

using WordPairs = std::vector<std::pair<std::string_view, std::string_view>>;

struct SettingInfo {
  std::string_view name;
  std::vector<std::string_view> aliases;
  std::string_view description;
  std::string_view
      fallback;  // the setting that decides while this one, which has no default, is unset
  bool superuser = false;  // nobody else may change it
  bool secret = false;     // its value is never shown
  WordPairs synonyms;      // another spelling, and the value that it stands for
  WordPairs planned;       // a value that is not supported yet, and the capability that it needs
  // From the type.
  std::string_view unit = {};
  std::string allowed = {};
  SettingType type = SettingType::kString;
  double min = 0;  // of a number, in its unit
  double max = 0;
  std::vector<std::string_view> words = {};  // of an enum

  // A value as formatted by its type: 1 for on, the index of an enum's word, 0 for a string.
  double NumberOf(const std::string& text) const;
};

template <typename Struct>
struct SettingDefinition : SettingInfo {
  // Returns false, and changes nothing, for a value that is not allowed.
  std::function<bool(Struct&, std::string_view)> set;
  // Empty for a setting without a default that is not set.
  std::function<std::string(const Struct&)> get;
};

template <typename Struct, typename Member, typename Type>
SettingDefinition<Struct> DefineSetting(SettingInfo info, Member Struct::*member,
                                        const Type& type) {
  auto set = [member, type](Struct& values, std::string_view text) {
    const auto value = type.Parse(text);
    if (!value) {
      return false;
    }
    if constexpr (requires(Member m) { m.has_value(); }) {
      values.*member = static_cast<typename Member::value_type>(*value);
    } else {
      values.*member = static_cast<Member>(*value);
    }
    return true;
  };
  auto get = [member, type](const Struct& values) {
    const std::optional value = values.*member;
    return value ? type.Format(static_cast<typename Type::Value>(*value)) : std::string();
  };
  if constexpr (requires { type.UnitName(); }) {
    info.unit = type.UnitName();
  }
  info.allowed = type.Allowed();
  info.type = Type::kType;
  if constexpr (requires { type.min; }) {
    info.min = static_cast<double>(type.min);
    info.max = static_cast<double>(type.max);
  }
  if constexpr (requires { type.words; }) {
    info.words = type.words;
  }
  return {std::move(info), set, get};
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
