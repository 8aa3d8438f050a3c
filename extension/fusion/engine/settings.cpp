#include "extension/fusion/engine/settings.h"

#include <algorithm>

#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint32_t kMinDirectoryEntries = 1024;

}  // namespace

bool Configured() {
  return guc::fusion_storage != nullptr && guc::fusion_storage[0] != '\0';
}

std::string Directory() {
  return guc::fusion_storage;
}

StorageSizes Sizes() {
  StorageSizes sizes;
  sizes.frames =
      static_cast<uint32_t>(static_cast<std::size_t>(guc::fusion_cache) * 1024 / kPageBytes);
  if (guc::fusion_directory_entries != 0) {
    // A sole server masters every page, and its directory is the list of its frames
    // (cachefusion/grd/local_gate.h).
    auto entries = static_cast<uint32_t>(guc::fusion_directory_entries);
    sizes.frames = std::min(sizes.frames, std::max(entries, kMinDirectoryEntries));
  }
  sizes.redo_ring_bytes = kRedoRingBytes;
  return sizes;
}

// These are never destroyed, like the engine that refers to them.
MountedFiles& StorageFileSystem() {
  static auto* const files = new MountedFiles(PosixFileSystem(), Directory());
  return *files;
}

FileSystem& SegmentFiles() {
  static auto* const direct = new MountedFiles(DirectFileSystem(), Directory());
  return guc::fusion_direct_io ? *direct : StorageFileSystem();
}

uint64_t MaxRedoBytes() {
  return static_cast<uint64_t>(guc::fusion_max_redo) << 20;
}

}  // namespace pgquorum::fusion::server
