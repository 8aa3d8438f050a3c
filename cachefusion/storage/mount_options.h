// Refuses an NFS mount on which a host could miss files that another has created or extended.
#pragma once

#include <string>

#include "base/status.h"

namespace pgquorum::fusion {

// `directory` has no symbolic links. `table` is a file in the format of /proc/mounts.
Status CheckMountOptions(const std::string& directory, const std::string& table);

}  // namespace pgquorum::fusion

#include "base/pure.h"
