// The files that belong to a life of an instance: control file, double-write area and redo.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "cachefusion/service/roster.h"
#include "cachefusion/storage/storage.h"
#include "cachefusion/tx/cluster_commit.h"

namespace pgquorum::fusion {

struct StorageFiles {
  FileSystem& fs;
  std::string directory;
  std::size_t redo_file_bytes = kDefaultRedoFileBytes;
};

// The control file of a life; nothing if it ended before it wrote one.
Result<std::optional<ControlState>> ReadControlOfLife(const StorageFiles& files,
                                                      InstanceId instance, Incarnation life);

// ClusterCommit::Resolve() for the transactions that a fenced life's control file counts.
Result<bool> ResolveLife(const StorageFiles& files, const RosterEntry& life,
                         Transactions& transactions, const ClusterCommit::Decided& decided);

// Of an instance that has none.
Status CreateControl(const StorageFiles& files, InstanceId instance, ControlState control);

// Begins the life of `self`: its files, redo thread and counters. The storage is connected.
Status BeginLife(Storage& storage, const StorageFiles& files, uint64_t storage_id,
                 const RosterEntry& self);
// By instance, of all that have one.
Result<std::map<InstanceId, ControlState>> ReadControls(const StorageFiles& files);
// Whether any instance has closed the storage to releases without an all-visible map.
bool HasVisibilityMap(const std::map<InstanceId, ControlState>& controls);

// The highest incarnation and commit number in any control file. Once no life is unresolved, the
// number is above that of every commit of a former life.
struct StorageHistory {
  Incarnation incarnation;
  uint64_t scn = 0;
};
Result<StorageHistory> ReadStorageHistory(const StorageFiles& files);
// Removes the redo of lives that the roster has retired, unless it is yet to be shipped.
Status RemoveRetiredRedo(const StorageFiles& files, const Roster& roster);

}  // namespace pgquorum::fusion

#include "base/pure.h"
