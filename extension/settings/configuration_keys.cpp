#include "extension/settings/configuration_keys.h"

extern "C" {
#include "utils/builtins.h"
#include "utils/guc.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::hooks {
namespace {

using Form = ConfigurationKey::Form;

constexpr const char* kHaMode = "pgquorum.ha_mode";
constexpr const char* kPlainMode = "active_active";
constexpr const char* kInterconnectHost = "pgquorum.fusion_address";
constexpr const char* kInterconnectPort = "pgquorum.fusion_port";
constexpr double kCacheKbPerGb = 1 << 18;

constexpr auto kConfigurationKeys = std::to_array<ConfigurationKey>({
    {"backup.parallel_workers", "pgquorum.backup_parallel_workers"},
    {"compression_enabled", "pgquorum.backup_compression_level", Form::kSwitch, "6", "0"},
    {"max_backup_rate_mbps", "pgquorum.backup_max_rate", Form::kMegabytes},

    {"geo_replication", kHaMode, Form::kMode, "multi_region", kPlainMode},
    {"geo_replication.auto_failover", "pgquorum.region_failover", Form::kSwitch, "automatic",
     "manual"},
    {"geo_replication.enable_compression", "pgquorum.replication_compression", Form::kSwitch,
     "zstd", "none"},
    {"geo_replication.enabled", kHaMode, Form::kMode, "multi_region", kPlainMode},
    {"geo_replication.replication_mode", "pgquorum.inter_region_replication"},
    {"health_check_interval_seconds", "pgquorum.health_check_interval", Form::kSeconds},
    {"rpo.target_seconds", "pgquorum.rpo_target", Form::kSeconds},
    {"rto.target_seconds", "pgquorum.rto_target", Form::kSeconds},
    {"standby.auto_failover_enabled", "pgquorum.region_failover", Form::kSwitch, "automatic",
     "manual"},
    {"standby.replication_mode", "pgquorum.inter_region_replication"},
    {"switchover_timeout_seconds", "pgquorum.switchover_timeout", Form::kSeconds},

    {"rac.cache_fusion.enabled", kHaMode, Form::kMode, "rac", kPlainMode},
    {"rac.enabled", kHaMode, Form::kMode, "rac", kPlainMode},
    {"rac.grd.enabled", kHaMode, Form::kMode, "rac", kPlainMode},
    {"rac.interconnect.address", kInterconnectHost, Form::kEndpoint},
    {"rac.interconnect.bandwidth", "pgquorum.fusion_bandwidth", Form::kBitRate},
    {"rac.interconnect.enable_compression", "pgquorum.fusion_compression"},
    {"rac.interconnect.heartbeat_interval", "pgquorum.fusion_heartbeat_interval"},
    {"rac.interconnect.listen_address", kInterconnectHost, Form::kEndpoint},
    {"rac.listen_address", kInterconnectHost, Form::kEndpoint},
    {"total_memory_gb", "pgquorum.fusion_cache", Form::kHostMemory},

    {"load_balancing.mode", "pgquorum.load_balance_mode"},
    {"pgpool_max_connections", "pgquorum.router_max_clients"},
    {"replication.enable_compression", "pgquorum.wal_stream_compression", Form::kSwitch, "all",
     "off"},
    {"replication.mode", "pgquorum.replication_mode"},
    {"replication_timeout", "pgquorum.dead_voter_timeout"},
});

// Empty on a server that is no member, and on a member that is starting.
const char* CurrentValue(const char* setting) {
  const char* value = GetConfigOptionByName(setting, nullptr, true);
  return value == nullptr ? "" : value;
}

bool IsSwitchedOn(const ConfigurationKey& key, std::string_view value) {
  return key.form == Form::kMode ? value == key.on : value != key.off;
}

[[noreturn]] void RejectValue(const ConfigurationKey& key, const char* value, const char* form) {
  ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                  errmsg("invalid value for parameter \"%s\": \"%s\"", key.name, value),
                  errhint("Give %s.", form)));
}

// A switch that is already in position keeps the setting's finer value.
const char* SwitchedValue(const ConfigurationKey& key, const char* value) {
  bool on = false;
  if (!parse_bool(value, &on)) {
    RejectValue(key, value, "on or off");
  }
  const char* current = CurrentValue(key.setting);
  if (*current == '\0') {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" needs a working member of a cluster", key.name)));
  }
  if (IsSwitchedOn(key, current) == on) {
    return current;
  }
  if (on && strcmp(current, key.off) != 0) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("parameter \"%s\" would end the mode \"%s\"", key.name, current),
                    errhint("If you want that, set %s to %s.", key.setting, key.on)));
  }
  return on ? key.on : key.off;
}

const char* InMegabits(const ConfigurationKey& key, const char* value) {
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

const char* ConvertedValue(const ConfigurationKey& key, const char* value) {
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

List* ExpandEndpoint(const ConfigurationKey& key, const VariableSetStmt* set, const char* value) {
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
                 SetClause(set, kInterconnectHost, host));
}

const char* InUnit(const char* value, int base_unit, double size) {
  double number = 0;
  return parse_real(value, &number, base_unit, nullptr) ? psprintf("%.15g", number / size) : value;
}

}  // namespace

std::span<const ConfigurationKey> ConfigurationKeys() {
  return kConfigurationKeys;
}

const ConfigurationKey* FindConfigurationKey(const char* name) {
  const auto* found = std::ranges::find_if(kConfigurationKeys, [name](const ConfigurationKey& key) {
    return pg_strcasecmp(key.name, name) == 0;
  });
  return found == kConfigurationKeys.end() ? nullptr : found;
}

const char* ShowKey(const ConfigurationKey& key) {
  const char* value = CurrentValue(key.setting);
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

List* ExpandKey(const ConfigurationKey& key, VariableSetStmt* set) {
  // Resetting one mode's switch must not end another mode.
  const char* value = set->kind == VAR_SET_VALUE ? ExtractSetVariableArgs(set)
                      : key.form == Form::kMode  ? "off"
                                                 : nullptr;
  if (key.form == Form::kEndpoint) {
    return ExpandEndpoint(key, set, value);
  }
  return lappend(
      NIL, SetClause(set, key.setting, value == nullptr ? nullptr : ConvertedValue(key, value)));
}

}  // namespace pgquorum::hooks
