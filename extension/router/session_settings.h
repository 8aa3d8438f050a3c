// Moves a client's settings from one pooled backend to another.
#pragma once

#include <string>

#include "router/control.h"

namespace pgquorum::router::server {

// Before the session's first statement.
void NoteLoginSettings();

// As in SessionState::settings. Returns why they pin the session, or "". Raises no error.
const char* CollectSettings(std::string& settings);

// Replaces the session's settings by those of a SessionRestore, with the rights of its role.
void RestoreSettings(const char* hex);

// `sql` may be null.
bool IsRestoreStatement(const char* sql);

}  // namespace pgquorum::router::server
