// How clients reach a restored copy that pgquorum runs for flashback or verification.
#pragma once

namespace pgquorum::backup {

inline constexpr char kAuxiliaryPort[] = "5432";  // only names its socket
// The restored defaults of databases and roles must not disturb a session.
inline constexpr char kAuxiliarySession[] =
    "-c role=none -c statement_timeout=0 -c idle_session_timeout=0";
// It reads every table, and has no other right.
inline constexpr char kFlashbackRole[] = "pgquorum_flashback";

}  // namespace pgquorum::backup

#include "base/pure.h"
