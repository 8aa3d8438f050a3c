// Moves a client's settings from one pooled backend to another.
#pragma once

#include <cstring>
#include <optional>
#include <string>
#include <string_view>

struct config_generic;

namespace pgquorum::router::server {

struct SessionSettings {
  std::string values;        // as in SessionState::settings
  std::string custom_names;  // as in SessionExtras
  const char* pin = "";      // why they pin the session
};

// Before the session's first statement.
void NoteLoginSettings();

// Raises no error.
void CollectSettings(SessionSettings& settings);
void AppendValue(std::string& text, ::config_generic* setting);
// Whether a setting would outlast the commit of this transaction.
bool TransactionSetsSettings();

// In a transaction, and with the rights of the session's role.
void RestoreSettings(const std::string& values);
// The one of the client's start-up packet, to which RESET returns.
void RestoreApplicationName(const std::optional<std::string>& name);

template <typename Visit>
void ForEachSetting(std::string_view values, Visit visit) {
  for (const char* name = values.data(); name < values.data() + values.size();) {
    const char* value = name + strlen(name) + 1;
    visit(name, value);
    name = value + strlen(value) + 1;
  }
}

}  // namespace pgquorum::router::server
