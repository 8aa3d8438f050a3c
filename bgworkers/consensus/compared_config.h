// This server's configuration, as far as it is compared with that of the others.
#pragma once

#include "base/status.h"
#include "cluster/policy/config_drift.h"

namespace pgquorum::consensus {

// Parameters as they are in force; pg_hba.conf and pg_ident.conf as they are on disk.
Result<drift::NodeConfig> ReadNodeConfig();

}  // namespace pgquorum::consensus
