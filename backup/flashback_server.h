// How clients reach a restored copy that pgquorum runs for flashback or verification.
#pragma once

namespace pgquorum::backup {

inline constexpr char kAuxiliaryPort[] = "5432";  // only names its socket
// It reads every table, and has no other right.
inline constexpr char kFlashbackRole[] = "pgquorum_flashback";

}  // namespace pgquorum::backup

#include "base/pure.h"
