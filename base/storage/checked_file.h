// Files whose content has no checksum of its own. They begin with the line "crc32c 1a2b3c4d".
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::identity {

// What to write for `content`.
std::string WithChecksum(std::string_view content);

// The content. A file without the line is from a release before 0.4.0, and is returned as it is.
// Errors: those of ReadFile(), and XX001 with the path if the checksum is wrong.
Result<std::string> ReadCheckedFile(const std::string& path, std::size_t max_bytes = 1 << 20);

}  // namespace pgquorum::identity

#include "base/pure.h"
