#include "extension/router/session_settings.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <string_view>

#include "base/text_codes.h"
#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"
}

#include "extension/router/session_pins.h"
#include "extension/router/session_report.h"
#include "pgcommon/boundary.h"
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

bool IsIdentitySetting(std::string_view name) {
  return name == kIdentitySettings[0] || name == kIdentitySettings[1];
}

void Set(const char* name, const char* value, GucSource source = PGC_S_SESSION) {
  set_config_option(name, value, superuser() ? PGC_SUSET : PGC_USERSET, source, GUC_ACTION_SET,
                    true, 0, false);
}

// `only` is one of kIdentitySettings, or null for all others.
void SetFrom(std::string_view settings, const char* only) {
  for (const char* name = settings.data(); name < settings.data() + settings.size();) {
    const char* value = name + strlen(name) + 1;
    if (only == nullptr ? !IsIdentitySetting(name) : strcmp(name, only) == 0) {
      Set(pg::LocalName(name), value);
    }
    name = value + strlen(value) + 1;
  }
}

}  // namespace

void NoteLoginSettings() {
  g_login_user = GetUserId();
  g_login_application_name = MemoryContextStrdup(TopMemoryContext, application_name);
}

const char* CollectSettings(std::string& settings) {
  settings.clear();
  const char* pin = guc::router_pin ? "router_pin" : "";
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    config_generic* setting = all[i];
    if (setting->source != PGC_S_SESSION) [[likely]] {
      continue;
    }
    const std::string_view name = setting->name;
    if (name == "seed" || name == "temp_buffers") {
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
  return pin;
}

void RestoreSettings(const char* hex) {
  static SessionRestore restore;  // static: the calls below may raise
  pg::Boundary([hex] {
    std::optional<SessionRestore> given = DecodeRestore(FromHex(hex).value_or(""));
    // Each name and each value is terminated.
    if (!given || std::count(given->settings.begin(), given->settings.end(), '\0') % 2 != 0 ||
        !(given->settings.empty() || given->settings.ends_with('\0'))) {
      return Status::Error("22023", std::string(kStateSetting) + " is set only by the router");
    }
    restore = std::move(*given);
    return Status::Ok();
  });
  for (const char* name : kIdentitySettings) {
    Set(name, nullptr);
  }
  ResetAllOptions();
  Set("application_name",
      restore.application_name ? restore.application_name->c_str() : g_login_application_name,
      PGC_S_CLIENT);
  SetFrom(restore.settings, nullptr);
  for (const char* name : kIdentitySettings) {
    SetFrom(restore.settings, name);
  }
  if (restore.site_commit) {
    RestoreSiteCommit(*restore.site_commit);
  }
  if (!restore.keep_sequences) {
    ForgetSequences();
  }
}

bool IsRestoreStatement(const char* sql) {
  const std::string_view text = sql == nullptr ? "" : sql;
  return text.starts_with("SET ") && text.substr(4).starts_with(kStateSetting);
}

}  // namespace pgquorum::router::server
