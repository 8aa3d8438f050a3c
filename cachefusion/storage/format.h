// Names and constants of the files of a shared storage; docs/design/0006-fusion-storage.md is their
// specification. Everything is little endian and checksummed, and a version that is not known is
// refused.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

inline constexpr std::string_view kErrForeignStorage = "RX300";  // of another server, or a copy
inline constexpr std::string_view kErrUnknownFormat = "RX301";   // written by a later version
inline constexpr std::string_view kErrStorageClosed = "RX302";   // not open, or broken by an error

// What a disk writes whole or not at all.
inline constexpr std::size_t kSectorBytes = 512;

// ---- sectors: registry and control ----------------------------------------------------------
enum class SectorKind : uint32_t {
  kStorage = 1,      // identity of the storage: first sector of the registry
  kInstance = 2,     // who uses the storage as that instance (votes.h)
  kControl = 3,      // where recovery begins: two slots, written one after the other
  kRedoFile = 4,     // first sector of a redo file
  kDoubleWrite = 5,  // first sector of the double-write file
  kTruncation = 6,   // how many pages at the beginning of a transaction table are gone
  kRedoHold = 7,     // redo_hold.h
  kLocations = 8,    // locations.h
  kMountProbe = 9,   // mount_probe.h
};
inline constexpr uint64_t kSectorMagic = 0x6F69737546517067;  // "gpQFusio"
// What is written. Version 2 says that pages may hold chains of overflow pages; the sectors
// themselves are as they were, so version 1 is read too. A server that knows only 1 refuses 2.
inline constexpr uint32_t kSectorVersion = 2;
inline constexpr uint32_t kOldestSectorVersion = 1;
// Of a double-write sector alone, when its batch is longer than its list: whoever knows only
// shorter ones must not take it for an empty one.
inline constexpr uint32_t kLongBatchSectorVersion = 3;
// Of the registry alone, once a cluster has the storage: a server that knows one instance only
// would take the others' redo for garbage.
inline constexpr uint32_t kClusterSectorVersion = 4;
// Of a control sector alone: table pages may hold HOT chains, whose rows a server that does not
// know them would not find through an index.
inline constexpr uint32_t kHotSectorVersion = 5;
// Of a control sector alone: pages may be marked all-visible, and a server that does not know that
// would change them and leave the mark.
inline constexpr uint32_t kVisibilityMapSectorVersion = 6;
inline constexpr std::size_t kSectorPayloadMax = kSectorBytes - 24;

// A sector of 512 bytes: magic, version, kind, payload length, payload, zeros, checksum in the last
// four bytes. `extension` follows the payload, where earlier releases write zeros and skip what
// they find; both together are at most kSectorPayloadMax long.
std::string EncodeSector(SectorKind kind, std::string_view payload,
                         uint32_t version = kSectorVersion, std::string_view extension = {});
// The payload. kErrDamaged, kErrUnknownFormat. An error also for an empty sector.
Result<std::string> DecodeSector(SectorKind kind, std::string_view sector);

struct StorageIdentity {
  uint64_t storage_id = 0;         // drawn when the storage is made
  uint64_t system_identifier = 0;  // of the PostgreSQL cluster whose catalogs describe the tables
  uint64_t catalog_position = 0;   // a write-ahead log position that the catalogs have reached
  uint32_t catalog_timeline = 0;
  uint64_t cluster_id = 0;  // 0: of a standalone server
  uint64_t generation = 0;  // of the cluster, which a forced quorum raises
};
std::string EncodeIdentity(const StorageIdentity& identity);
Result<StorageIdentity> DecodeIdentity(std::string_view sector);
// The registry holds its sector a second time here, unless an earlier release wrote it.
inline constexpr std::size_t kRegistryCopyOffset = 4096;
inline constexpr std::size_t kMaxRegistryBytes = 65 * kSectorBytes;

// What the files of an instance are known to hold, so that their loss is noticed. Zeros, which
// releases before 0.4.0 write, promise nothing.
struct KnownExtent {
  RedoAddress redo;                 // the thread is durable up to here
  uint32_t transaction_blocks = 0;  // of the transaction table's files
  // Each redo file that a record reaches exists at its full length. Not so in a backup.
  bool whole_redo_files = false;
};

// Where the recovery of one instance begins.
struct ControlState {
  uint64_t sequence = 0;  // the slot with the larger one counts
  uint64_t storage_id = 0;
  Incarnation incarnation;  // whose redo thread holds what came last
  RedoAddress checkpoint;   // replay begins here
  bool clean = false;       // stopped in good order: nothing to replay
  uint64_t next_transaction = 1;
  uint64_t next_scn = 1;
  uint64_t oldest_unresolved = 1;  // every transaction before it has its final state in its page
  bool visibility_map = false;     // kVisibilityMapSectorVersion
  KnownExtent known = {};
};
std::string EncodeControl(const ControlState& state);
Result<ControlState> DecodeControl(std::string_view sector);
inline constexpr std::size_t kControlSlotBytes = 4096;

std::string EncodeTruncation(uint32_t pages);
Result<uint32_t> DecodeTruncation(std::string_view sector);

// ---- redo -------------------------------------------------------------------------------------
// The first byte of a thread's stream of records.
inline constexpr uint64_t kFirstRedoAddress = 64;
inline constexpr std::size_t kRedoFileHeaderBytes = kSectorBytes;
inline constexpr std::size_t kDefaultRedoFileBytes = std::size_t{16} << 20;
inline constexpr std::size_t kMaxRedoRecordBytes = std::size_t{1} << 20;

std::string EncodeRedoFileHeader(uint64_t storage_id, Incarnation incarnation, uint64_t number);

// ---- double write -----------------------------------------------------------------------------
inline constexpr std::size_t kDoubleWritePages = 64;  // whose checksums are listed
// A recovery has many pages to write, and each batch costs two syncs. Then the sector says, instead
// of the list, what its checksum is.
inline constexpr std::size_t kLongBatchPages = 4096;
inline constexpr std::size_t kDoubleWriteFirstPage = 4096;  // offset of the first image

// ---- names ------------------------------------------------------------------------------------
inline constexpr std::string_view kRegistryName = "registry";
inline constexpr std::string_view kLockName = "lock";
inline constexpr uint32_t kSegmentPartBlocks = 131072;  // 1 GiB a file

// The number of such a segment is that of its instance.
inline bool HoldsTransactions(uint64_t segment) {
  return segment <= kMaxInstances;
}

std::string ControlName(InstanceId instance);
std::string DoubleWriteName(InstanceId instance);
std::string TruncationName(InstanceId instance);
std::string RedoFileName(Incarnation incarnation, uint64_t number);
struct RedoFileId {
  Incarnation incarnation;
  uint64_t number = 0;
};
std::optional<RedoFileId> ParseRedoFileName(std::string_view name);
std::string SegmentFileName(uint64_t segment, uint32_t part);
// An empty file that says: the segment is being removed, and all redo about it is void.
std::string RemovalName(uint64_t segment);
std::optional<uint64_t> ParseRemovalName(std::string_view name);
struct SegmentFileId {
  uint64_t segment = 0;
  uint32_t part = 0;
};
std::optional<SegmentFileId> ParseSegmentFileName(std::string_view name);

}  // namespace pgquorum::fusion

#include "base/pure.h"
