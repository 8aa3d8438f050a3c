// A pooled backend tells its router what it would take to move the session, by messages that it
// adds to its answers.
#pragma once

#include "extension/router/router_channel.h"
#include "extension/router/session_settings.h"

namespace pgquorum::router::server {

// Puts this module between the backend and its socket.
void WatchMessages();

// What the client has done since the last report. After mere reads with built-in functions, that
// report still holds.
enum class Activity : uint8_t {
  kReads,
  kWrites,
  kAnything,
  kChangesSession,  // for certain
};
void NoteActivity(Activity activity);
// The router must know before the client sees a result, in case this backend is lost. Raises if too
// many clients are pinned. `reason` is a literal.
void AnnouncePin(const char* reason);

const SessionSettings& ReportedSettings();

// At pre-commit: the commit may leave state that the router does not know yet.
bool SessionChangedSinceReport();

// Of the client that the session serves from now on, as Topic::kSiteCommit has reported it.
void RestorePositions(uint64_t site_commit);

// What a standby has replayed, or a primary has flushed.
WalPosition CurrentPosition();

}  // namespace pgquorum::router::server
