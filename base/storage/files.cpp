#include "base/storage/files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "base/storage/replace_file.h"
#include "base/storage/unique_fd.h"

namespace pgquorum::identity {

namespace {

Status Failed(const char* what, const std::string& path, int error) {
  return Status::Error(
      error == ENOENT ? "58P01" : "58030",
      std::string("could not ") + what + " \"" + path + "\": " + std::strerror(error));
}

// Hands the file's content to `take`, piece by piece, until that fails.
Status ReadPieces(const std::string& path, const std::function<Status(std::string_view)>& take) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) {
    return Failed("open file", path, errno);
  }
  char buffer[8192];
  for (;;) {
    ssize_t got = ::read(file.get(), buffer, sizeof(buffer));
    if (got < 0 && errno == EINTR) {
      continue;
    }
    if (got <= 0) {
      return got == 0 ? Status::Ok() : Failed("read file", path, errno);
    }
    if (Status taken = take({buffer, static_cast<std::size_t>(got)}); !taken.ok()) {
      return taken;
    }
  }
}

}  // namespace

std::string ErrnoText(int error) {
  return std::strerror(error);
}

Status SyncDirectory(const std::string& path) {
  return PosixFileSystem().SyncDirectory(path);
}

Result<std::string> ReadFile(const std::string& path, std::size_t max_bytes) {
  std::string content;
  Status read = ReadPieces(path, [&](std::string_view piece) {
    return content.append(piece).size() > max_bytes ? Failed("read file", path, EFBIG)
                                                    : Status::Ok();
  });
  if (!read.ok()) {
    return read;
  }
  return content;
}

Result<std::optional<std::string>> ReadFileIfThere(const std::string& path, std::size_t max_bytes) {
  Result<std::string> content = ReadFile(path, max_bytes);
  if (content.ok()) {
    return std::optional<std::string>(std::move(content).value());
  }
  if (content.status().sqlstate() == "58P01") {
    return std::optional<std::string>();
  }
  return content.status();
}

Status WriteFileDurably(const std::string& path, std::string_view content) {
  return ReplaceFile(path, content);
}

Status RemoveFileDurably(const std::string& path) {
  if (::unlink(path.c_str()) != 0) {
    return errno == ENOENT ? Status::Ok() : Failed("remove file", path, errno);
  }
  return SyncDirectory(ParentDirectory(path));
}

bool FileExists(const std::string& path) {
  struct stat info;
  return ::stat(path.c_str(), &info) == 0;
}

Status MakeDirectory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) != 0) {
    int error = errno;
    struct stat info;
    if (error == EEXIST && ::stat(path.c_str(), &info) == 0 && S_ISDIR(info.st_mode)) {
      return Status::Ok();
    }
    return Failed("create directory", path, error);
  }
  return SyncDirectory(ParentDirectory(path));
}

Status CopyFileDurably(const std::string& from, const std::string& to) {
  struct stat info;
  if (::stat(from.c_str(), &info) != 0) {
    return Failed("read file", from, errno);
  }
  const auto copy = [&from](File& file) {
    uint64_t size = 0;
    return ReadPieces(from, [&](std::string_view piece) {
      return file.Write(std::exchange(size, size + piece.size()), piece);
    });
  };
  return ReplaceFileWith(to, copy, {.mode = info.st_mode & 0777, .suffix = kOwnTemporarySuffix});
}

}  // namespace pgquorum::identity

#include "base/pure.h"
