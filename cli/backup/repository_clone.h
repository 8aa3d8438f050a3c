// The data of a joining node, from the cluster's backup repository.
#pragma once

#include <string>

#include "cli/backup/secrets.h"
#include "cli/setup/node_setup.h"

namespace pgquorum::cli {

struct RepositoryClone {
  // That a backup can be recovered to the end of the archive. Writes only temporary files.
  Status Check(const Installation& installation) const;
  // Leaves a stopped standby in the data directory, and the secrets in the state directory.
  Status Run(const SetupPlan& plan) const;

  std::string location;
  std::string stanza;  // as for PgBackRest::Open
  Secrets secrets;
};

}  // namespace pgquorum::cli
