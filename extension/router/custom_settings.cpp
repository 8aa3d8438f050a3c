#include "extension/router/custom_settings.h"

#include "extension/router/builtins.h"

extern "C" {
#include "utils/fmgroids.h"
#include "utils/guc.h"
}

#include <vector>

#include "extension/router/client_identity.h"
#include "extension/router/pooled_session.h"
#include "pgcommon/compat.h"

namespace pgquorum::router::server {
namespace {

// Names, because a module that defines a setting frees its placeholder.
std::vector<std::string> g_hidden_settings;

// The assign hook of hidden settings. It gets no name, but the server has just saved the old value.
void RevealAssigned(const char* /*value*/, void* /*extra*/) {
  std::erase_if(g_hidden_settings, [](const std::string& name) {
    config_string* setting = compat::FindStringSetting(name.c_str());
    if (setting != nullptr && setting->assign_hook == RevealAssigned &&
        setting->gen.stack != nullptr) {
      setting->assign_hook = nullptr;
    }
    return setting == nullptr || setting->assign_hook != RevealAssigned;
  });
}

bool IsHiddenSetting(const char* name) {
  for (const std::string& hidden : g_hidden_settings) {
    if (pg_strcasecmp(hidden.c_str(), name) == 0) {
      const config_string* setting = compat::FindStringSetting(hidden.c_str());
      return setting != nullptr && setting->assign_hook == RevealAssigned &&
             setting->gen.source <= PGC_S_DYNAMIC_DEFAULT;
    }
  }
  return false;
}

template <typename Test>
bool AnyName(const std::string& names, Test test) {
  for (const char* name = names.c_str(); name < names.c_str() + names.size();
       name += strlen(name) + 1) {
    if (test(name)) {
      return true;
    }
  }
  return false;
}

Datum OwnSetting(PGFunction next, FunctionCallInfo fcinfo) {
  if (CurrentClient() != 0) {
    const char* name = TextDatumGetCString(PG_GETARG_DATUM(0));
    BeforeSettingIsRead(name);
    if (PG_NARGS() > 1 && PG_GETARG_BOOL(1) && IsHiddenSetting(name)) {
      PG_RETURN_NULL();
    }
    RefuseHiddenSetting(name);
  }
  return next(fcinfo);
}

}  // namespace

bool IsOwnCustomSetting(const config_generic& setting) {
  return setting.reset_source <= PGC_S_DYNAMIC_DEFAULT &&
         reinterpret_cast<const config_string&>(setting).assign_hook == nullptr;
}

void RestoreCustomSettings(const std::string& names) {
  AnyName(names, [](const char* name) {
    set_config_option(name, nullptr, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SET, false, DEBUG1,
                      false);  // creates it
    return false;
  });
  g_hidden_settings.clear();
  int count = 0;
  config_generic** all = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    if ((all[i]->flags & GUC_CUSTOM_PLACEHOLDER) != 0 &&
        all[i]->reset_source <= PGC_S_DYNAMIC_DEFAULT) {
      const bool own = all[i]->source == PGC_S_SESSION || AnyName(names, [&](const char* name) {
                         return pg_strcasecmp(name, all[i]->name) == 0;
                       });
      reinterpret_cast<config_string*>(all[i])->assign_hook = own ? nullptr : RevealAssigned;
      if (!own) {
        g_hidden_settings.emplace_back(all[i]->name);
      }
    }
  }
}

void RefuseHiddenSetting(const char* name) {
  if (IsHiddenSetting(name)) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                    errmsg("unrecognized configuration parameter \"%s\"", name)));
  }
}

void WrapCurrentSetting() {
  AroundBuiltin<F_CURRENT_SETTING_TEXT, OwnSetting>();
  AroundBuiltin<F_CURRENT_SETTING_TEXT_BOOL, OwnSetting>();
}

}  // namespace pgquorum::router::server
