// Small pieces of text that the worker and the command line both read.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/failover/ids.h"

namespace pgquorum::backup {

std::optional<failover::Lsn> ParseLsn(std::string_view text);
std::optional<uint64_t> ParseUnsigned(std::string_view text, int base = 10);
// Removes the first line from `text`, and returns it without its end.
std::string_view TakeLine(std::string_view& text);

bool HasControlCharacter(std::string_view text);
bool IsRestorePointName(std::string_view name);

}  // namespace pgquorum::backup

#include "base/pure.h"
