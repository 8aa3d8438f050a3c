// Lets a member survive the replacement of its postgresql.conf. The server's main configuration
// file becomes one of ours, which sets what a member needs and then includes the user's, so that
// every line of theirs still wins.
#pragma once

#include <string>

#include "base/status.h"
#include "cluster/identity/identity.h"

namespace pgquorum::boot {

// In the postmaster, before it reads its configuration again.
Status InstallMemberDefaults(const identity::NodeIdentity& node,
                             const std::string& state_directory);

// The user's postgresql.conf, which SHOW config_file gives too.
const char* UserConfigFile();

}  // namespace pgquorum::boot
