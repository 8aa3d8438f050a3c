#include "extension/settings/configuration_keys.h"

extern "C" {
#include "utils/builtins.h"
#include "utils/guc.h"
}

#include <algorithm>
#include <string_view>

namespace pgquorum::settings {
namespace {

using failover::SettingName;
using Form = SettingName::Form;

constexpr double kCacheKbPerGb = 1 << 18;

// Empty on a server that is no member, and on a member that is starting.
const char* CurrentValue(const char* setting) {
  const char* value = GetConfigOptionByName(setting, nullptr, true);
  return value == nullptr ? "" : value;
}

bool IsSwitchedOn(const SettingName& key, std::string_view value) {
  return key.form == Form::kMode ? value == key.on : value != key.off;
}

[[noreturn]] void RejectValue(const SettingName& key, const char* value, const char* form) {
  ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                  errmsg("invalid value for parameter \"%s\": \"%s\"", key.name.data(), value),
                  errhint("Give %s.", form)));
}

// A switch that is already in position keeps the setting's finer value.
const char* SwitchedValue(const SettingName& key, const char* value) {
  bool on = false;
  if (!parse_bool(value, &on)) {
    RejectValue(key, value, "on or off");
  }
  const char* current = CurrentValue(key.text.data());
  if (*current == '\0') {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("parameter \"%s\" needs a working member of a cluster", key.name.data())));
  }
  if (IsSwitchedOn(key, current) == on) {
    return current;
  }
  if (on && strcmp(current, key.off) != 0) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" would end the mode \"%s\"", key.name.data(), current),
                    errhint("If you want that, set %s to %s.", key.text.data(), key.on)));
  }
  return on ? key.on : key.off;
}

const char* InMegabits(const SettingName& key, const char* value) {
  char* unit = nullptr;
  const double number = strtod(value, &unit);
  const bool has_number = unit != value;
  unit += strspn(unit, " ");
  const bool giga = strcmp(unit, "Gbps") == 0;
  const double megabits = giga ? number * 1000 : number;
  // Less than one would be rounded to 0, which is no limit.
  if (!has_number || !(giga || *unit == '\0' || strcmp(unit, "Mbps") == 0) ||
      (megabits != 0 && megabits < 1)) {
    RejectValue(key, value, "a rate such as 500Mbps or 25Gbps");
  }
  return psprintf("%.0f", megabits);
}

const char* ConvertedValue(const SettingName& key, const char* value) {
  const bool lacks_unit = parse_real(value, nullptr, 0, nullptr);
  switch (key.form) {
    case Form::kMode:
    case Form::kSwitch:
      return SwitchedValue(key, value);
    case Form::kSeconds:
      return lacks_unit ? psprintf("%ss", value) : value;
    case Form::kMegabytes:
      return lacks_unit ? psprintf("%sMB", value) : value;
    case Form::kHostMemory:
      if (!lacks_unit) {
        RejectValue(key, value, "a number of gigabytes");
      }
      return psprintf("%.0fkB", strtod(value, nullptr) * kCacheKbPerGb);
    case Form::kBitRate:
      return InMegabits(key, value);
    default:
      return value;
  }
}

// Without a value, it keeps the kind of `model`.
VariableSetStmt* SetClause(const VariableSetStmt* model, const char* name, const char* value) {
  auto* set = static_cast<VariableSetStmt*>(copyObjectImpl(model));
  set->name = pstrdup(name);
  if (value != nullptr) {
    A_Const* constant = makeNode(A_Const);
    constant->val.sval = *makeString(pstrdup(value));
    constant->location = -1;
    set->kind = VAR_SET_VALUE;
    set->args = lappend(NIL, constant);
  }
  return set;
}

List* ExpandEndpoint(const SettingName& key, const VariableSetStmt* set, const char* value) {
  const char* host = nullptr;
  const char* port = nullptr;
  if (value != nullptr) {
    const char* colon = strrchr(value, ':');
    std::string_view name(value, colon == nullptr ? value : colon);
    const bool bracketed = name.starts_with('[') && name.ends_with(']');
    name = bracketed ? name.substr(1, name.size() - 2) : name;
    const auto in_host = [&](unsigned char c) {
      return isalnum(c) != 0 || strchr(bracketed ? ".:%" : ".-_", c) != nullptr;
    };
    if (colon == nullptr || !std::ranges::all_of(name, in_host)) {
      RejectValue(key, value, "HOST:PORT, with an IPv6 address in brackets");
    }
    // The other instances are told this address, and could not reach a wildcard.
    host = name == "0.0.0.0" || name == "::" ? "" : pnstrdup(name.data(), name.size());
    port = colon + 1;
  }
  return lappend(lappend(NIL, SetClause(set, kInterconnectPort, port)),
                 SetClause(set, key.text.data(), host));
}

const char* InUnit(const char* value, int base_unit, double size) {
  double number = 0;
  return parse_real(value, &number, base_unit, nullptr) ? psprintf("%.15g", number / size) : value;
}

}  // namespace

const char* ShowKey(const SettingName& key) {
  const char* value = CurrentValue(key.text.data());
  switch (key.form) {
    case Form::kMode:
    case Form::kSwitch:
      return *value == '\0' ? "" : IsSwitchedOn(key, value) ? "on" : "off";
    case Form::kSeconds:
      return InUnit(value, GUC_UNIT_MS, 1000);
    case Form::kMegabytes:
      return InUnit(value, GUC_UNIT_BYTE, 1 << 20);
    case Form::kHostMemory:
      return InUnit(value, GUC_UNIT_KB, kCacheKbPerGb);
    case Form::kBitRate:
      return psprintf("%sMbps", value);
    case Form::kEndpoint:
      return psprintf(strchr(value, ':') != nullptr ? "[%s]:%s" : "%s:%s", value,
                      CurrentValue(kInterconnectPort));
    default:
      return value;
  }
}

List* ExpandKey(const SettingName& key, VariableSetStmt* set) {
  // Resetting one mode's switch must not end another mode.
  const char* value = set->kind == VAR_SET_VALUE ? ExtractSetVariableArgs(set)
                      : key.form == Form::kMode  ? "off"
                                                 : nullptr;
  if (key.form == Form::kEndpoint) {
    return ExpandEndpoint(key, set, value);
  }
  return lappend(NIL, SetClause(set, key.text.data(),
                                value == nullptr ? nullptr : ConvertedValue(key, value)));
}

}  // namespace pgquorum::settings
