// The file system of Linux behind base/storage/file.h.
#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <system_error>
#include <utility>

#include "base/check.h"
#include "base/storage/direct_memory.h"
#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "base/storage/replace_file.h"
#include "base/storage/unique_fd.h"

#include "base/pure.h"

namespace pgquorum {
namespace {

Status ErrnoStatus(const char* what, const std::string& path, int error) {
  std::string_view sqlstate = kErrIo;
  if (error == ENOSPC || error == EDQUOT) {
    sqlstate = kErrDiskFull;
  } else if (error == ENOENT) {
    sqlstate = kErrFileMissing;
  }
  return Status::Error(sqlstate, std::string("could not ") + what + " \"" + path +
                                     "\": " + std::generic_category().message(error));
}

// Makes a network file system ask its server. An error comes again from the call that follows.
void RefreshAttributes(int fd, const char* path = "") {
  struct statx info {};
  ::statx(fd, path, AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE | STATX_MTIME, &info);
}

Result<UniqueFd> OpenOnce(const std::string& path, int flags) {
  int fd;
  do {
    fd = ::open(path.c_str(), flags | O_CLOEXEC, 0600);
  } while (fd < 0 && errno == EINTR);
  if (fd < 0) {
    return ErrnoStatus("open", path, errno);
  }
  return UniqueFd(fd);
}

// NFS remembers that a name was missing until it sees the directory change.
Result<UniqueFd> OpenDescriptor(const std::string& path, int flags) {
  Result<UniqueFd> fd = OpenOnce(path, flags);
  if (fd.ok() || fd.status().sqlstate() != kErrFileMissing) {
    return fd;
  }
  RefreshAttributes(AT_FDCWD, path.substr(0, path.rfind('/') + 1).c_str());
  return OpenOnce(path, flags);
}

class PosixFile : public File {
 public:
  // Reads begin at multiples of `unit`: a part of one is the file's end.
  PosixFile(UniqueFd fd, std::string path, std::size_t unit = 1)
      : fd_(std::move(fd)), path_(std::move(path)), unit_(unit) {}

  Result<std::size_t> Read(uint64_t offset, char* buffer, std::size_t size) override {
    std::size_t done = 0;
    bool refreshed = false;
    while (done < size) {
      ssize_t n = ::pread(fd_.get(), buffer + done, size - done, static_cast<off_t>(offset + done));
      if (n < 0) {
        if (errno == EINTR) {
          continue;
        }
        return ErrnoStatus("read", path_, errno);
      }
      done += static_cast<std::size_t>(n);
      if (n == 0 || static_cast<std::size_t>(n) % unit_ != 0) {
        if (std::exchange(refreshed, true)) {
          break;
        }
        RefreshAttributes(fd_.get());  // another host may have extended the file
        done -= done % unit_;
      }
    }
    return done;
  }

  Status Write(uint64_t offset, std::string_view data) override {
    while (!data.empty()) {
      ssize_t n = ::pwrite(fd_.get(), data.data(), data.size(), static_cast<off_t>(offset));
      if (n < 0) {
        if (errno == EINTR) {
          continue;
        }
        return ErrnoStatus("write", path_, errno);
      }
      if (n == 0) {
        return ErrnoStatus("write", path_, ENOSPC);
      }
      data.remove_prefix(static_cast<std::size_t>(n));
      offset += static_cast<uint64_t>(n);
    }
    return Status::Ok();
  }

  Status Sync() override {
    // Not even EINTR is retried: a second call could report success for pages already given up.
    return ::fdatasync(fd_.get()) == 0 ? Status::Ok() : ErrnoStatus("fdatasync", path_, errno);
  }

  Status Truncate(uint64_t size) override {
    return ::ftruncate(fd_.get(), static_cast<off_t>(size)) == 0
               ? Status::Ok()
               : ErrnoStatus("truncate", path_, errno);
  }

  Status DiscardBefore(uint64_t offset) override {
    const bool done = offset == 0 ||
                      ::fallocate(fd_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0,
                                  static_cast<off_t>(offset)) == 0 ||
                      errno == EOPNOTSUPP;
    return done ? Status::Ok() : ErrnoStatus("fallocate", path_, errno);
  }

  // An error comes again, from Sync().
  void BeginSync() override { ::sync_file_range(fd_.get(), 0, 0, SYNC_FILE_RANGE_WRITE); }

  Result<uint64_t> Size() override {
    RefreshAttributes(fd_.get());
    struct stat info {};
    if (::fstat(fd_.get(), &info) != 0) {
      return ErrnoStatus("stat", path_, errno);
    }
    return static_cast<uint64_t>(info.st_size);
  }

 protected:
  const std::string& path() const { return path_; }
  int fd() const { return fd_.get(); }

 private:
  UniqueFd fd_;
  std::string path_;
  std::size_t unit_;
};

// Opened with O_DIRECT.
class DirectFile : public PosixFile {
 public:
  DirectFile(UniqueFd fd, std::string path)
      : PosixFile(std::move(fd), std::move(path), kDirectBytes) {}

  Result<std::size_t> Read(uint64_t offset, char* buffer, std::size_t size) override {
    PGQUORUM_CHECK(offset % kDirectBytes == 0 && size % kDirectBytes == 0);
    if (Aligned(buffer)) {
      return PosixFile::Read(offset, buffer, size);
    }
    DirectMemory block(size);
    Result<std::size_t> read = PosixFile::Read(offset, block.bytes(), size);
    if (read.ok()) {
      std::memcpy(buffer, block.bytes(), read.value());
    }
    return read;
  }

  Status Write(uint64_t offset, std::string_view data) override {
    PGQUORUM_CHECK(offset % kDirectBytes == 0 && data.size() % kDirectBytes == 0);
    if (Aligned(data.data())) {
      return PosixFile::Write(offset, data);
    }
    DirectMemory block(data.size());
    std::memcpy(block.bytes(), data.data(), data.size());
    return PosixFile::Write(offset, {block.bytes(), data.size()});
  }

 private:
  static bool Aligned(const char* memory) {
    return reinterpret_cast<uintptr_t>(memory) % kDirectBytes == 0;
  }
};

// Opened with O_DSYNC as well.
class DurableFile : public DirectFile {
 public:
  using DirectFile::DirectFile;
  Status WriteDurably(uint64_t offset, std::string_view data) override {
    return Write(offset, data);
  }
  bool direct() const override { return true; }
};

class PosixLock : public FileLock {
 public:
  explicit PosixLock(UniqueFd fd) : fd_(std::move(fd)) {}

 private:
  UniqueFd fd_;  // flock() ends with the descriptor, also when the process is killed
};

// fdatasync() does not promise the mode.
class NewFile final : public PosixFile {
 public:
  using PosixFile::PosixFile;

  Status Sync() override {
    return ::fsync(fd()) == 0 ? Status::Ok() : ErrnoStatus("fsync", path(), errno);
  }
};

int FlagsOf(OpenMode mode) {
  switch (mode) {
    case OpenMode::kRead:
      return O_RDONLY;
    case OpenMode::kReadWrite:
      return O_RDWR;
    case OpenMode::kOpenOrCreate:
      return O_RDWR | O_CREAT;
    case OpenMode::kCreate:
      return O_RDWR | O_CREAT | O_TRUNC;
    case OpenMode::kSharedWrite:
      return O_RDWR | O_DSYNC;
    case OpenMode::kDirect:
      return O_RDWR;
  }
  return O_RDONLY;
}

// Null: not here. Some file systems refuse to open such a file, others to use it in blocks of this
// size. Every other error comes again when the file is opened as an ordinary one, or used.
std::unique_ptr<File> OpenDurable(const std::string& path) {
  Result<UniqueFd> fd = OpenDescriptor(path, O_RDWR | O_DIRECT | O_DSYNC);
  DirectMemory block(kDirectBytes);
  if (!fd.ok() || ::pread(fd.value().get(), block.bytes(), block.size(), 0) < 0) {
    return nullptr;
  }
  return std::make_unique<DurableFile>(std::move(fd).value(), path);
}

class PosixFs : public FileSystem {
 public:
  Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    if (mode == OpenMode::kDirect) {
      if (std::unique_ptr<File> file = OpenDurable(path)) {
        return file;
      }
    }
    Result<UniqueFd> fd = OpenDescriptor(path, FlagsOf(mode));
    if (!fd.ok()) {
      return fd.status();
    }
    return std::unique_ptr<File>(std::make_unique<PosixFile>(std::move(fd).value(), path));
  }

  Status Rename(const std::string& from, const std::string& to) override {
    return ::rename(from.c_str(), to.c_str()) == 0 ? Status::Ok()
                                                   : ErrnoStatus("rename", from, errno);
  }

  Status Remove(const std::string& path) override {
    return ::unlink(path.c_str()) == 0 ? Status::Ok() : ErrnoStatus("remove", path, errno);
  }

  Status SyncDirectory(const std::string& directory) override {
    Result<UniqueFd> fd = OpenDescriptor(directory, O_RDONLY | O_DIRECTORY);
    if (!fd.ok()) {
      return fd.status();
    }
    return ::fsync(fd.value().get()) == 0 ? Status::Ok() : ErrnoStatus("fsync", directory, errno);
  }

  Result<std::vector<std::string>> List(const std::string& directory) override {
    DIR* dir = ::opendir(directory.c_str());
    if (dir == nullptr) {
      return ErrnoStatus("open directory", directory, errno);
    }
    std::vector<std::string> names;
    errno = 0;
    while (const dirent* entry = ::readdir(dir)) {
      struct stat info {};
      if (::fstatat(::dirfd(dir), entry->d_name, &info, AT_SYMLINK_NOFOLLOW) == 0 &&
          S_ISREG(info.st_mode)) {
        names.emplace_back(entry->d_name);
      }
      errno = 0;
    }
    int error = errno;
    ::closedir(dir);
    if (error != 0) {
      return ErrnoStatus("read directory", directory, error);
    }
    std::sort(names.begin(), names.end());
    return names;
  }

  Status MakeDirectory(const std::string& directory) override {
    return ::mkdir(directory.c_str(), 0700) == 0 || errno == EEXIST
               ? Status::Ok()
               : ErrnoStatus("create directory", directory, errno);
  }

  Result<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    Result<UniqueFd> fd = OpenDescriptor(path, O_RDWR | O_CREAT);
    if (!fd.ok()) {
      return fd.status();
    }
    if (::flock(fd.value().get(), LOCK_EX | LOCK_NB) != 0) {
      if (errno == EWOULDBLOCK) {
        return Status::Error(kErrInUse, "\"" + path + "\" is locked by another process");
      }
      return ErrnoStatus("lock", path, errno);
    }
    return std::unique_ptr<FileLock>(std::make_unique<PosixLock>(std::move(fd).value()));
  }

  Result<uint64_t> DirectoryNumber(const std::string& directory) override {
    struct stat info {};
    if (::stat(directory.c_str(), &info) != 0) {
      return ErrnoStatus("stat", directory, errno);
    }
    return static_cast<uint64_t>(info.st_ino);
  }
};

class DirectFs : public PosixFs {
 public:
  Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    if (mode == OpenMode::kDirect) {
      return PosixFs::Open(path, mode);
    }
    Result<UniqueFd> fd = OpenDescriptor(path, FlagsOf(mode) | O_DIRECT);
    if (fd.ok()) {
      return std::unique_ptr<File>(std::make_unique<DirectFile>(std::move(fd).value(), path));
    }
    // EINVAL: the file system does not know it (tmpfs). Any other error comes again.
    return PosixFs::Open(path, mode);
  }
};

}  // namespace

Result<std::unique_ptr<File>> CreateNewFile(const std::string& path, uint32_t mode) {
  UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode));
  if (!fd.valid()) {
    const int error = errno;
    const Status failure = ErrnoStatus("create", path, error);
    return error == EEXIST ? Status::Error(kErrFileExists, failure.message()) : failure;
  }
  // The umask only takes rights away, and some file systems refuse every fchmod().
  struct stat info {};
  const bool narrowed = ::fstat(fd.get(), &info) != 0 || (mode & ~info.st_mode) != 0;
  if (::fchmod(fd.get(), mode) != 0 && narrowed) {
    const int error = errno;
    ::unlink(path.c_str());
    return ErrnoStatus("set the permissions of", path, error);
  }
  return std::unique_ptr<File>(std::make_unique<NewFile>(std::move(fd), path));
}

FileSystem& PosixFileSystem() {
  static PosixFs fs;
  return fs;
}

FileSystem& DirectFileSystem() {
  static DirectFs fs;
  return fs;
}

}  // namespace pgquorum
