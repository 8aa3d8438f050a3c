// What is checked and repaired before a storage is used. A repair needs no more than the storage
// itself holds, and returns the names of the files that it has repaired.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

using RepairedFiles = std::vector<std::string>;

// kErrDamaged if an instance that has used the storage has lost its control file, or pages of its
// transaction table. Other instances may be running.
Status CheckInstanceFiles(FileSystem& fs, const std::string& directory);

// The control file and the truncation mark of an instance that does not run.
Result<RepairedFiles> RepairInstanceFiles(FileSystem& fs, const std::string& directory,
                                          InstanceId instance);
// The same before the recovery of a life, which also has a double-write file.
Result<RepairedFiles> RepairFilesOfLife(FileSystem& fs, const std::string& directory,
                                        InstanceId instance);
// By the server that owns the catalogs.
Result<RepairedFiles> RepairRegistry(FileSystem& fs, const std::string& directory);

}  // namespace pgquorum::fusion

#include "base/pure.h"
