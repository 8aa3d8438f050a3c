// What the consensus worker reads and changes in the server for WAL archiving.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"
#include "backup/archive/policy.h"

namespace pgquorum::consensus {

enum class ArchiveMode : uint8_t { kOff, kOn, kAlways };
ArchiveMode ArchiveModeInForce();

Result<archive::Listing> ListWalDirectory();

// Lets checkpoints remove a file that is marked as ready. Not durable.
void MarkArchived(const std::string& file);

// Keeps the WAL from `from` on by a slot, which may move backwards. Zero drops the slot.
Status HoldWalForArchive(failover::Lsn from);

// On a primary: how far the standbys that a commit would wait for have flushed.
failover::Lsn QuorumFlush(failover::Lsn own_flush);

// On a primary: where the last record begins that is worth archiving.
failover::Lsn LastImportantRecord();
// On a primary: switches to the next WAL segment. Returns the end of the switch; zero if it has
// failed.
failover::Lsn EndSegment();

// Has the WAL writer flush up to `end` soon. Does not wait.
void RequestWalFlush(failover::Lsn end);

}  // namespace pgquorum::consensus
