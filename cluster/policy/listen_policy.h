// Could standbys connect to a server with this configuration? Names are not resolved, so only what
// is certain counts against it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace pgquorum::consensus {

// Why a server with these settings is not found at `host`:`port`; empty: it may be.
std::string WhyNotListening(std::string_view host, uint16_t port, std::string_view listen_addresses,
                            int port_in_force);

// False when no line of this pg_hba.conf can match a physical replication connection over TCP.
bool MayAdmitStandbys(std::string_view hba);

}  // namespace pgquorum::consensus

#include "base/pure.h"
