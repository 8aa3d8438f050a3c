// Replaces the database in a data directory by a finished base backup that lies inside it.
//
// The data directory itself cannot be replaced: it may be a mount point, and a service starts the
// server by its path. The server also insists, before it loads any library, on PG_VERSION,
// global/pg_control and its configuration file; these stay in place until their successor takes
// their name in one rename, so that after a crash at any point the next start gets as far as the
// intent.
#include <filesystem>
#include <string>

#include "extension/boot/clone_spaces.h"
#include "extension/boot/data_layout.h"
#include "extension/boot/repair.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"

namespace pgquorum::boot {

namespace {

namespace fs = std::filesystem;

// Where recovery begins: with a base backup they come and go as the database does.
constexpr const char* kBackupFiles[] = {"backup_label", "tablespace_map", "backup_manifest"};

Status MoveDatabase(const fs::path& from, const fs::path& to) {
  Status status = MoveDatabaseEntries(from, to);
  if (status.ok()) {
    status = MoveSharedCatalogs(from, to);
  }
  for (const char* name : kBackupFiles) {
    status = status.ok() ? MoveIfThere(from / name, to / name) : status;
  }
  return status;
}

// The old WAL is removed on its own file system, which may have no room for both.
Status ReplaceWal(const fs::path& fresh, const fs::path& present) {
  const fs::path old = present / kOldDirectory;
  Status status = MoveWal(present, old);
  std::error_code error;
  fs::remove_all(old, error);
  if (status.ok() && error) {
    status = FileFailed("remove", old, error);
  }
  return status.ok() ? MoveWal(fresh, present) : status;
}

}  // namespace

Status SwapInClone(const std::string& data_directory) {
  fs::path data = data_directory;
  fs::path clone = data / kCloneDirectory;
  fs::path old = data / kOldDirectory;
  std::error_code error;
  if (!fs::exists(clone / "global" / "pg_control", error)) {
    return Status::Error("58P01", "there is no finished base backup in \"" + clone.string() + "\"");
  }
  fs::remove_all(old, error);
  fs::create_directory(old, error);
  Status status = error ? FileFailed("create directory", old, error) : MoveDatabase(data, old);
  if (status.ok()) {
    status = ReplaceWal(clone / kWalDirectory, data / kWalDirectory);
  }
  if (status.ok()) {
    status = MoveDatabase(clone, data);
  }
  if (status.ok()) {  // last: until then the directory is not the source's
    status = MoveIfThere(clone / kGlobalDirectory / kControlFile,
                         data / kGlobalDirectory / kControlFile);
  }
  if (status.ok()) {
    status = identity::SyncDirectory(data / "global");
  }
  if (status.ok()) {
    status = identity::SyncDirectory(data);
  }
  if (!status.ok()) {
    return status;
  }
  fs::remove_all(clone, error);
  fs::remove_all(old, error);
  return Status::Ok();
}

}  // namespace pgquorum::boot

#include "base/pure.h"
