#include "extension/router/session_settings.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <string_view>

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"
}

#include "extension/router/custom_settings.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/setting_transfer.h"

namespace pgquorum::router::server {
namespace {

// These come last and in this order: they take away the right to set others.
constexpr std::array kIdentitySettings = {"session_authorization", "role"};

Oid g_login_user = InvalidOid;
const char* g_login_application_name = "";

template <typename Record>
auto CurrentValue(const config_generic* setting) {
  return *reinterpret_cast<const Record*>(setting)->variable;
}

bool IsIdentitySetting(std::string_view name) {
  return name == kIdentitySettings[0] || name == kIdentitySettings[1];
}

void Set(const char* name, const char* value) {
  set_config_option(name, value, superuser() ? PGC_SUSET : PGC_USERSET, PGC_S_SESSION,
                    GUC_ACTION_SET, true, 0, false);
}

// `only` is one of kIdentitySettings, or null for all others.
void SetFrom(std::string_view settings, const char* only) {
  ForEachSetting(settings, [only](const char* name, const char* value) {
    if (only == nullptr ? !IsIdentitySetting(name) : strcmp(name, only) == 0) {
      Set(pg::LocalName(name), value);
    }
  });
}

}  // namespace

void AppendValue(std::string& text, config_generic* setting) {
  if (setting->vartype == PGC_BOOL) {
    text += CurrentValue<config_bool>(setting) ? "on" : "off";
  } else if (setting->vartype == PGC_INT) {
    text += std::to_string(CurrentValue<config_int>(setting));
  } else if (setting->vartype == PGC_REAL) {
    std::array<char, 32> digits{};
    text.append(
        digits.data(),
        std::to_chars(digits.begin(), digits.end(), CurrentValue<config_real>(setting)).ptr);
  } else if (setting->vartype == PGC_ENUM) {
    text += config_enum_lookup_by_value(reinterpret_cast<config_enum*>(setting),
                                        CurrentValue<config_enum>(setting));
  } else if (const char* value = CurrentValue<config_string>(setting)) {
    text += value;
  }
}

void NoteLoginSettings() {
  g_login_user = GetUserId();
  g_login_application_name = MemoryContextStrdup(TopMemoryContext, application_name);
}

void CollectSettings(SessionSettings& collected) {
  auto& [settings, custom_names, pin] = collected;
  settings.clear();
  custom_names.clear();
  pin = guc::router_pin ? "router_pin" : "";
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    config_generic* setting = all[i];
    if ((setting->flags & GUC_CUSTOM_PLACEHOLDER) != 0 && IsOwnCustomSetting(*setting)) {
      custom_names.append(setting->name).push_back('\0');
    }
    if (setting->source != PGC_S_SESSION) [[likely]] {
      continue;
    }
    const std::string_view name = setting->name;
    if (name == "temp_buffers") {
      pin = setting->name;
    } else if (setting->context == PGC_SUSET && setting->srole != g_login_user) {
      pin = "a setting made with another role's rights";
    }
    // The others that RESET ALL leaves alone end with their transaction.
    if ((setting->flags & GUC_NO_RESET_ALL) == 0 || IsIdentitySetting(name)) {
      settings.append(pg::NameInTransfer(setting->name)).push_back('\0');
      AppendValue(settings, setting);
      settings.push_back('\0');
    }
  }
}

bool TransactionSetsSettings() {
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  return std::any_of(all, all + count, [](const config_generic* setting) {
    return setting->stack != nullptr &&
           (setting->stack->state == GUC_SET || setting->stack->state == GUC_SET_LOCAL) &&
           ((setting->flags & GUC_NO_RESET_ALL) == 0 || IsIdentitySetting(setting->name));
  });
}

void RestoreSettings(const std::string& values) {
  if (std::ranges::count(values, '\0') % 2 != 0 || !(values.empty() || values.ends_with('\0'))) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("invalid list of settings")));
  }
  for (const char* name : kIdentitySettings) {
    Set(name, nullptr);
  }
  ResetAllOptions();
  SetFrom(values, nullptr);
  for (const char* name : kIdentitySettings) {
    SetFrom(values, name);
  }
}

void RestoreApplicationName(const std::optional<std::string>& name) {
  static std::optional<std::string> restored;
  if (restored != name) {
    restored = name;
    SetConfigOption("application_name", name ? name->c_str() : g_login_application_name,
                    PGC_USERSET, PGC_S_CLIENT);
  }
}

}  // namespace pgquorum::router::server
