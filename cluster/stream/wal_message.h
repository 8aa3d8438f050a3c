// Messages of PostgreSQL's streaming replication protocol, as a receiver sees them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace pgquorum::stream {

// The WAL in an XLogData message that begins at `next`; none in a keepalive. Nullopt for all else.
std::optional<std::string_view> WalOfMessage(std::string_view message, uint64_t next);

std::string StatusUpdate(uint64_t flushed, uint64_t replayed);

}  // namespace pgquorum::stream

#include "base/pure.h"
