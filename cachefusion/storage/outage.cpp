#include "cachefusion/storage/outage.h"

#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {

// Every storage has the first control file. The registry stands in if just that file is lost.
Status MountedFiles::CheckMounted() {
  const Status control =
      fs_.Open(JoinPath(directory_, ControlName(InstanceId(1))), OpenMode::kRead).status();
  if (control.ok() || fs_.Open(JoinPath(directory_, kRegistryName), OpenMode::kRead).ok()) {
    return Status::Ok();
  }
  return Status::Error(kErrStorageAway,
                       "the fusion storage in \"" + directory_ + "\" is not available")
      .WithDetail(control.message())
      .WithHint("Check that the storage is mounted.");
}

bool MountedFiles::Covers(std::string_view path) const {
  return path.starts_with(directory_) &&
         (path.size() == directory_.size() || path[directory_.size()] == '/');
}

template <typename Operation>
auto MountedFiles::WhileMounted(const std::string& path, Operation operation)
    -> decltype(operation()) {
  if (!Covers(path)) {
    return operation();
  }
  if (Status before = CheckMounted(); !before.ok()) {
    return before;
  }
  auto result = operation();
  if (Status after = CheckMounted(); !after.ok()) {
    return after;
  }
  return result;
}

Result<std::unique_ptr<File>> MountedFiles::Open(const std::string& path, OpenMode mode) {
  if (mode == OpenMode::kCreate || mode == OpenMode::kOpenOrCreate) {
    return WhileMounted(path, [&] { return fs_.Open(path, mode); });
  }
  Result<std::unique_ptr<File>> file = fs_.Open(path, mode);
  if (file.ok() || !Covers(path)) {
    return file;
  }
  // The storage may have come back since.
  const Status mounted = CheckMounted();
  return mounted.ok() ? fs_.Open(path, mode) : mounted;
}

Status MountedFiles::Rename(const std::string& from, const std::string& to) {
  return WhileMounted(to, [&] { return fs_.Rename(from, to); });
}

Status MountedFiles::Remove(const std::string& path) {
  return WhileMounted(path, [&] { return fs_.Remove(path); });
}

Status MountedFiles::SyncDirectory(const std::string& directory) {
  return WhileMounted(directory, [&] { return fs_.SyncDirectory(directory); });
}

Result<std::vector<std::string>> MountedFiles::List(const std::string& directory) {
  return WhileMounted(directory, [&] { return fs_.List(directory); });
}

}  // namespace pgquorum::fusion
