#include "cli/common/files.h"

#include <cerrno>
#include <cstring>
#include <system_error>

#include <sys/stat.h>
#include <unistd.h>

#include "base/storage/files.h"
#include "base/storage/replace_file.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

// A directory that may be written but not read cannot be opened for a sync.
Status SyncParent(const fs::path& path) {
  const std::string parent = ParentDirectory(path);
  return access(parent.c_str(), R_OK) == 0 ? identity::SyncDirectory(parent) : Status::Ok();
}

}  // namespace

Status WriteFile(const fs::path& path, std::string_view content, mode_t mode) {
  struct stat old {};
  if (stat(path.c_str(), &old) == 0) {
    mode = old.st_mode & 07777;
  }
  return ReplaceFile(path, content, {.mode = mode, .suffix = kOwnTemporarySuffix});
}

fs::path Absolute(const std::string& path) {
  std::error_code error;
  fs::path absolute = fs::absolute(path, error).lexically_normal();
  // "dir/" and "dir" are the same directory: names derived from it must be too.
  return absolute.has_filename() ? absolute : absolute.parent_path();
}

bool IsEmptyDirectory(const fs::path& path) {
  std::error_code error;
  return fs::is_directory(path, error) && fs::is_empty(path, error) && !error;
}

bool Exists(const fs::path& path) {
  std::error_code error;
  return fs::exists(fs::symlink_status(path, error));
}

Status MakePath(const fs::path& path) {
  std::error_code error;
  if (path.empty() || fs::is_directory(path, error)) {
    return Status::Ok();
  }
  if (Status parent = MakePath(path.parent_path()); !parent.ok()) {
    return parent;
  }
  if (fs::create_directory(path, error); error) {
    return SystemError("could not create directory " + path.string() + ": " + error.message());
  }
  return SyncParent(path);
}

Status CopyTree(const fs::path& from, const fs::path& to) {
  std::error_code error;
  if (!fs::is_directory(from, error)) {
    return identity::CopyFileDurably(from, to);
  }
  Status status = identity::MakeDirectory(to);
  for (fs::directory_iterator at(from, error), end; status.ok() && !error && at != end;
       at.increment(error)) {
    status = CopyTree(at->path(), to / at->path().filename());
  }
  return error ? SystemError("could not read directory " + from.string() + ": " + error.message())
               : status;
}

Status EnsurePrivateDirectory(const fs::path& path, uid_t uid, gid_t gid) {
  struct stat info {};
  if (stat(path.c_str(), &info) == 0) {
    if (!S_ISDIR(info.st_mode)) {
      return InvalidArgument(path.string() + " exists and is not a directory");
    }
    if (info.st_uid == uid) {
      return Status::Ok();
    }
    if (geteuid() == 0 && IsEmptyDirectory(path) && chown(path.c_str(), uid, gid) == 0) {
      return Status::Ok();
    }
    return InvalidArgument("directory " + path.string() + " belongs to another account")
        .WithDetail("Its owner has user id " + std::to_string(info.st_uid) +
                    "; the server will run as user id " + std::to_string(uid) + ".");
  }
  if (Status parents = MakePath(path.parent_path()); !parents.ok()) {
    return parents;
  }
  if (mkdir(path.c_str(), 0700) != 0) {
    return SystemErrorErrno("could not create directory " + path.string());
  }
  if (geteuid() == 0 && chown(path.c_str(), uid, gid) != 0) {
    return SystemErrorErrno("could not change the owner of " + path.string());
  }
  return SyncParent(path);
}

void RemoveQuietly(const fs::path& path, bool self) {
  std::error_code error;
  if (self) {
    fs::remove_all(path, error);
    return;
  }
  for (const auto& entry : fs::directory_iterator(path, error)) {
    fs::remove_all(entry.path(), error);
  }
}

}  // namespace pgquorum::cli
