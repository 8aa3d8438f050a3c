// What a restored data directory has of its origin's parameters and cluster state, and who gets it.
#pragma once

#include <map>
#include <string>

#include "base/status.h"
#include "cli/common/server.h"

namespace pgquorum::backup {
struct ClusterDescription;
}

namespace pgquorum::cli {

// Of the files that an auxiliary server must not see.
inline constexpr char kAsideSuffix[] = ".restored";

// Replaces the cluster's parameters of the backup's time, and keeps the rest for
// InheritConfiguration().
Status InstallDescription(const fs::path& data, const backup::ClusterDescription& description);

// All parameters that its files set, by their names in lower case.
Result<std::map<std::string, std::string>> OriginParameters(const fs::path& data);

// Of those, the libraries and what a query's result can depend on.
Result<std::map<std::string, std::string>> OriginSettings(const Installation& installation,
                                                          const fs::path& data);

// For a cluster that is founded on a copy of another's data: has its first node, with the state
// directory `state`, take over that one's configuration. It names what is left out.
Status InheritConfiguration(const fs::path& data, const fs::path& state, const std::string& node);
// Has system.configure_backup() encrypt by default, on this server and on those that join it.
Status NoteEncryptedBackups(const fs::path& data);
// Once that cluster exists, so that its own copies do not have it.
void RemoveDescription(const fs::path& data);

}  // namespace pgquorum::cli
