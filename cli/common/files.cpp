#include "cli/common/files.h"

#include <cerrno>
#include <cstring>
#include <system_error>

#include <sys/stat.h>
#include <unistd.h>

#include "base/storage/replace_file.h"
#include "cli/common/console.h"

namespace pgquorum::cli {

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
  std::error_code error;
  if (!path.parent_path().empty()) {
    fs::create_directories(path.parent_path(), error);
    if (error) {
      return SystemError("could not create directory " + path.parent_path().string() + ": " +
                         error.message());
    }
  }
  if (mkdir(path.c_str(), 0700) != 0) {
    return SystemErrorErrno("could not create directory " + path.string());
  }
  if (geteuid() == 0 && chown(path.c_str(), uid, gid) != 0) {
    return SystemErrorErrno("could not change the owner of " + path.string());
  }
  return Status::Ok();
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
