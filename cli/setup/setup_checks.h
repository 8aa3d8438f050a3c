// What `node init` and `cluster join` check before they change anything or use up a token.
#pragma once

#include "base/status.h"
#include "cli/setup/node_setup.h"

namespace pgquorum::cli {

// The directories, the installation, the ports and the values of --set. Becomes the server's
// account on the way (BorrowAccount). `own_port` is in use by the server to be adopted; 0: none.
Status CheckMachine(const SetupPlan& plan, uint16_t own_port = 0);

// It has the programs that a member needs, and a pgquorum that is built for it.
Status CheckInstallation(const Installation& installation);

bool KnowsParameter(const Installation& installation, const std::string& name);

// The server's own verdict on the configuration files, and that they lead to this data directory.
Status CheckConfiguration(const Installation& installation, const ServerDirectory& directory);

// The installation's major version must be `version`, the content of a PG_VERSION file. `whose`
// names what has that version.
Status CheckVersion(const Installation& installation, const std::string& version,
                    const std::string& whose);

}  // namespace pgquorum::cli
