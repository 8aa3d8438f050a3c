// From a directory to an open storage: whose it is, recovery, the outcome of transactions that a
// crash interrupted. The worker does this; nobody else may.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "extension/fusion/engine/engine.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::fusion::server {

// Opens the storage for all processes. RX300 when it is not this server's, 55006 when it is in use.
// Repeatable until it succeeds.
Status OpenStorage(Engine& engine);
// For the first instance of a cluster: the same checks, which make a storage in an empty directory.
Result<StorageIdentity> IdentifyStorage();
void WarnOfOtherLocations();
// On a primary: whether its WAL contains that position.
Result<bool> HistoryIncludes(uint32_t timeline, uint64_t lsn);
// What PostgreSQL's commit log says about a transaction that was prepared with it.
Result<bool> Decided(uint64_t external);

// The server's data directory and the storage name each other, so that neither can be put back to
// an earlier state, or exchanged, without the other: the marker holds the storage's id and its
// latest redo thread. While the storage is being opened these are two: the one that was and the one
// that begins. Without a marker a mount that is missing, an empty directory, would become a new
// storage.
inline constexpr const char* kMarker = capabilities::kFusionMarker;
struct Marker {
  uint64_t storage_id = 0;  // 0: the server has had no storage yet
  Incarnation before;
  Incarnation begun;  // 0: not known
};
// Whether the marker exists: the catalogs may hold fusion tables even if no storage is set.
bool HasHadStorage();
Result<uint64_t> DrawStorageId();
Status WriteMarker(const std::string& data_directory, const Marker& marker);

// Writes down how far the catalogs have come. A server whose own are behind that is a restored
// backup, a standby left behind or a rewound node: its catalogs name other segments.
// `lsn`: on the current timeline; 0 is all that is flushed.
Status NoteCatalogPosition(uint64_t lsn = 0);

// For the error of a directory that has no registry.
std::string MissingRegistryHint();
// RepairRegistry(), logged and counted.
Status RepairRegistryHere();

}  // namespace pgquorum::fusion::server
