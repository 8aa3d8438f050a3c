// The WAL files of the own data directory. Only POSIX; `data_directory` may be "." in the server's
// processes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

// The number of a segment from its file's name, whatever the timeline; nullopt for other files.
std::optional<uint64_t> SegmentOfName(std::string_view name, uint32_t segment_size);

// The first of the unbroken row of segments that ends with `newest`: what a walsender can send. A
// segment counts on any timeline, since one that is not the sender's own is part of its history or
// lies above the end. At a segment's end the next one, `newest`, need not be there yet. `newest` +
// 1 when there is none of the row. 58030 when pg_wal cannot be read.
Result<uint64_t> OldestSegment(const std::string& data_directory, uint64_t newest,
                               uint32_t segment_size);

// Gives `next` the spare segments of older timelines: those after `last_used` that have no archive
// status. A promotion would rename or remove them one by one, each with its own flushes. No WAL may
// arrive meanwhile. Returns how many were renamed; 58030 when one could not be.
Result<int> HandOverSpareSegments(const std::string& data_directory, uint64_t last_used,
                                  failover::Timeline next, uint32_t segment_size);

// The space that queries' temporary files take on the file system of pg_wal.
uint64_t TemporaryBytesBesideWal(const std::string& data_directory);

// Starts to write out the segment that process `pid` is making, if there is one, so that less is
// left for that process's own flush.
void WriteOutNewSegment(const std::string& data_directory, int32_t pid);

}  // namespace pgquorum::consensus
