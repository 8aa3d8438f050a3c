#include "base/storage/replace_file.h"

#include <utility>

#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum {

std::string ParentDirectory(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  if (slash == std::string::npos) {
    return ".";
  }
  return slash == 0 ? "/" : path.substr(0, slash);
}

Status InstallFile(FileSystem& fs, std::unique_ptr<File> file, const std::string& temporary,
                   const std::string& path) {
  Status status = file->Sync();
  file.reset();
  status = status.ok() ? fs.Rename(temporary, path) : status;
  return status.ok() ? fs.SyncDirectory(ParentDirectory(path)) : status;
}

Status ReplaceFileWith(const std::string& path, const std::function<Status(File&)>& fill,
                       const ReplaceOptions& options) {
  FileSystem& fs = PosixFileSystem();
  const std::string temporary = path + std::string(options.suffix);
  // A leftover may have another owner, be open elsewhere, or be a link to another file.
  (void)fs.Remove(temporary);
  Result<std::unique_ptr<File>> file = CreateNewFile(temporary, options.mode);
  if (!file.ok()) {
    const Status failure = file.status();
    return failure.sqlstate() == kErrFileExists ? Status::Error(kErrIo, failure.message())
                                                : failure;
  }
  Status status = fill(*file.value());
  if (status.ok()) {
    status = options.durable ? InstallFile(fs, std::move(file).value(), temporary, path)
                             : fs.Rename(temporary, path);
  }
  if (!status.ok()) {
    (void)fs.Remove(temporary);
  }
  return status;
}

Status ReplaceFile(const std::string& path, std::string_view content,
                   const ReplaceOptions& options) {
  return ReplaceFileWith(
      path, [content](File& file) { return file.Write(0, content); }, options);
}

}  // namespace pgquorum
