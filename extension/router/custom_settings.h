// A custom setting exists from its first use, and the server cannot remove it. Those that only
// other clients have used are hidden.
#pragma once

#include <string>

struct config_generic;

namespace pgquorum::router::server {

// Of a placeholder: it belongs into SessionExtras::custom_names.
bool IsOwnCustomSetting(const ::config_generic& setting);
void RestoreCustomSettings(const std::string& names);

// Raises as for an unknown name.
void RefuseHiddenSetting(const char* name);

void WrapCurrentSetting();

}  // namespace pgquorum::router::server
