// Tells a WAL record with one flipped bit from the end of the WAL
// (docs/design/0026-timelines-at-boot.md).
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>

#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

inline constexpr std::size_t kWalPageSize = 8192;

// Fills `bytes` with the kWalPageSize bytes at `page`. False if there is no such page.
using WalPageReader = std::function<bool(failover::Lsn page, char* bytes)>;

// PostgreSQL finds no record at `end`. True if one was written there in full all the same: it is
// at most one bit away from its checksum, and the next record points back to it. What a power loss
// or a recycled segment leaves differs by whole sectors, and so does not count.
bool HasDamagedRecordAt(failover::Lsn end, uint64_t segment_size, const WalPageReader& read);

}  // namespace pgquorum::consensus

#include "base/pure.h"
