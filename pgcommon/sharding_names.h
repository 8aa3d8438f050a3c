// Names of distributed tables that other capabilities need too.
#pragma once

namespace pgquorum::sharding {

inline constexpr char kAccessMethod[] = "distributed";
// The application name of a standby's connection to its primary.
inline constexpr char kSequenceSessionName[] = "pgquorum sequence values";

}  // namespace pgquorum::sharding
