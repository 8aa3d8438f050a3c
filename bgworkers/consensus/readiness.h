// Finds, while all is calm, what would get in the way of this server as the next primary.
#pragma once

#include <string>

#include "bgworkers/consensus/postgres/postgres_facts.h"
#include "bgworkers/consensus/postgres/postgres_files.h"
#include "cluster/identity/identity.h"

namespace pgquorum::consensus {

// Why it could not be promoted, or nobody could follow it; empty: nothing was found.
std::string FindObstacle(const ConfigFiles& files, const PostgresFacts& pg,
                         const identity::Endpoint& address, bool tls);

// A warning about a logical slot on a standby that retains WAL which would be removed otherwise.
std::string FindStaleSlot(const PostgresFacts& pg);

// Whether this is a primary from which fewer than `needed` synchronous standbys stream.
bool LacksStandbys(const PostgresFacts& pg, uint32_t needed);
inline constexpr char kCommitsWait[] = "too few standbys stream from it, so commits wait";

}  // namespace pgquorum::consensus
