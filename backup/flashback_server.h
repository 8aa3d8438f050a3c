// How clients reach a restored copy that pgquorum runs for flashback or verification.
#pragma once

namespace pgquorum::backup {

inline constexpr char kAuxiliaryPort[] = "5432";  // only names its socket
// Set in its environment, which no session can change. It then connects to no site or shard group.
inline constexpr char kAuxiliaryVariable[] = "PGQUORUM_AUXILIARY";
// It reads every table, and has no other right.
inline constexpr char kFlashbackRole[] = "pgquorum_flashback";

}  // namespace pgquorum::backup

#include "base/pure.h"
