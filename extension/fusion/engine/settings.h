// What the settings of fusion mean in the engine's terms.
#pragma once

#include <cstdint>
#include <string>

#include "cachefusion/storage/outage.h"
#include "cachefusion/storage/storage.h"

namespace pgquorum::fusion::server {

// Of a standalone server. In a cluster the roster gives the numbers.
inline constexpr InstanceId kThisInstance{1};
inline constexpr std::size_t kRedoRingBytes = std::size_t{16} << 20;
// A storage that is full or not mounted for longer is broken.
inline constexpr int kOutageTimeoutMs = 20'000;

// Whether pgquorum.fusion_storage is set.
bool Configured();
std::string Directory();
StorageSizes Sizes();
uint64_t MaxRedoBytes();
// For the files of a storage that is known to exist.
MountedFiles& StorageFileSystem();
// The same for the files that hold pages.
FileSystem& SegmentFiles();

}  // namespace pgquorum::fusion::server
