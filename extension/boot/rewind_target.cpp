#include "extension/boot/rewind_target.h"

#include <algorithm>

#include "base/storage/files.h"
#include "extension/boot/clone_spaces.h"
#include "extension/boot/data_layout.h"

namespace pgquorum::boot {

namespace fs = std::filesystem;

Status AssembleRewindTarget(const std::string& data_directory, std::string_view first_segment) {
  const fs::path data = data_directory;
  const fs::path target = data / kRewindDirectory;
  const fs::path wal = data / kWalDirectory / kRewindDirectory;
  std::error_code error;
  // pg_rewind derives the permissions of new files from those of its target.
  fs::create_directory(target, data, error);
  if (!error) {
    fs::create_directory_symlink(wal, target / kWalDirectory, error);
  }
  Status status = error ? FileFailed("create", target, error) : MoveDatabaseEntries(data, target);
  if (status.ok()) {
    status = MoveSharedCatalogs(data, target);
  }
  if (status.ok()) {
    status = MoveWal(data / kWalDirectory, wal, first_segment);
  }
  // Copies, for without these two the next start would not get as far as the library.
  for (const fs::path& file : {fs::path("PG_VERSION"), fs::path(kGlobalDirectory) / kControlFile}) {
    if (status.ok()) {
      status = identity::CopyFileDurably(data / file, target / file);
    }
  }
  return status;
}

bool KeepOwnSegments(const std::string& data_directory, const std::vector<std::string>& names) {
  const fs::path wal = fs::path(data_directory) / kWalDirectory;
  const auto keep = [&wal](const std::string& name) {
    std::error_code error;
    fs::create_hard_link(wal / kRewindDirectory / name, wal / name, error);
    return !error;
  };
  return std::ranges::all_of(names, [&keep](const std::string& name) {
    const std::string status = "archive_status/" + name;
    keep(status + ".done");
    keep(status + ".ready");
    return keep(name);
  });
}

Status DissolveRewindTarget(const std::string& data_directory) {
  const fs::path data = data_directory;
  const fs::path target = data / kRewindDirectory;
  const fs::path wal = data / kWalDirectory / kRewindDirectory;
  if (!identity::FileExists(target) && !identity::FileExists(wal)) {
    return Status::Ok();
  }
  Status status = MoveDatabaseEntries(target, data);
  if (status.ok()) {
    status = MoveSharedCatalogs(target, data);
  }
  if (status.ok()) {
    status = MoveWal(wal, data / kWalDirectory);
  }
  for (const fs::path& file :
       {fs::path("backup_label"), fs::path(kGlobalDirectory) / kControlFile}) {
    if (status.ok()) {
      status = MoveIfThere(target / file, data / file);
    }
  }
  // What is left are the own files of a source that does not filter its list.
  for (const fs::path& directory : {wal, target}) {
    std::error_code error;
    if (status.ok() && (fs::remove_all(directory, error), error)) {
      status = FileFailed("remove", directory, error);
    }
  }
  return status;
}

}  // namespace pgquorum::boot

#include "base/pure.h"
