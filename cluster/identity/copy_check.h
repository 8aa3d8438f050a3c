// Tells a member's data directory from a copy of it at another path. The copy has the same marker
// and so leads to the same state directory; STATE/data_directory records which of them is the node.
// A copy at the original's own path is a restored directory (mark.h).
#pragma once

#include <optional>
#include <string>

#include "base/status.h"

namespace pgquorum::boot {

inline constexpr char kDataDirectoryFile[] = "data_directory";  // in the state directory

// The original's path if `data_directory` is a copy: the original still exists, or this is a base
// backup. Nothing for the original itself, also after it was moved.
std::optional<std::string> FindOriginal(const std::string& state_directory,
                                        const std::string& data_directory);

// Makes `data_directory` the original. Durable.
Status RecordDataDirectory(const std::string& state_directory, const std::string& data_directory);

}  // namespace pgquorum::boot

#include "base/pure.h"
