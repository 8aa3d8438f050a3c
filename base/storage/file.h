// The file system as the stores of the pure rooms need it, so that tests and the simulator can
// replace it by one that loses power. Paths are plain; nothing here follows a current directory of
// its own.
//
// Every error is a Status (kErrIo, kErrDiskFull, kErrFileMissing, kErrInUse) that names the path.
// Nothing is retried but EINTR: after a failed write or sync nobody knows what the disk holds, and
// Linux reports a lost write to one fsync only (the "fsyncgate" of 2018). The stores built on this
// turn such an error into a sticky one and never touch their files again.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum {

// What files for direct use are read and written in: see OpenMode::kDirect, DirectFileSystem().
inline constexpr std::size_t kDirectBytes = 4096;

// An open file. Reads may run in parallel with everything; writes and syncs come from one thread.
class File {
 public:
  virtual ~File() = default;

  // Up to `size` bytes from `offset` into `buffer`; returns how many, fewer only at the file's end.
  virtual Result<std::size_t> Read(uint64_t offset, char* buffer, std::size_t size) = 0;
  // All of `data` at `offset`, or an error after which the range's content is unknown.
  virtual Status Write(uint64_t offset, std::string_view data) = 0;
  // Everything written so far is durable, with the metadata needed to read it (fdatasync).
  virtual Status Sync() = 0;
  // Write() and then Sync(), in one step where the file can do that (OpenMode::kDirect).
  virtual Status WriteDurably(uint64_t offset, std::string_view data);
  // A hint: Sync() will come, and the disk may begin. Nothing is promised.
  virtual void BeginSync() {}
  virtual Result<uint64_t> Size() = 0;
  // Makes it so long, durably after Sync(). By default an error.
  virtual Status Truncate(uint64_t /*size*/) {
    return Status::Error("0A000", "this kind of file cannot be truncated");
  }
  // The bytes before `offset` are never read again. Where that frees their space they become zeros.
  virtual Status DiscardBefore(uint64_t /*offset*/) { return Status::Ok(); }
  // Writes go past the operating system's cache.
  virtual bool direct() const { return false; }
};

// Held until destroyed. Two holders of one path never exist, not even within a process.
class FileLock {
 public:
  virtual ~FileLock() = default;
};

enum class OpenMode : uint8_t {
  kRead = 0,
  kReadWrite = 1,  // of an existing file
  kCreate = 2,     // read-write; an existing file is emptied
  // Read-write, of an existing file that is used in whole blocks of kDirectBytes, for
  // WriteDurably(): each write goes past the operating system's cache and is durable when it
  // returns. Where the file system cannot do that: as kReadWrite.
  kDirect = 3,
  kOpenOrCreate = 4,  // read-write; an existing file keeps its content
  // As kReadWrite, for a file of which other hosts write other sectors. Unless a write is
  // synchronous, NFS sends its whole cached page, with old copies of them.
  kSharedWrite = 5,
};

// Safe for use by several threads on different files.
class FileSystem {
 public:
  virtual ~FileSystem() = default;

  virtual Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) = 0;
  // Atomic; replaces `to`. Durable after SyncDirectory.
  virtual Status Rename(const std::string& from, const std::string& to) = 0;
  virtual Status Remove(const std::string& path) = 0;
  // The names in `directory` (its creations, renames and removals) are durable.
  virtual Status SyncDirectory(const std::string& directory) = 0;
  // Names of the regular files, sorted.
  virtual Result<std::vector<std::string>> List(const std::string& directory) = 0;
  // With the mode 0700; an existing directory is left as it is. The parent must exist.
  virtual Status MakeDirectory(const std::string& directory) = 0;
  // Never waits: kErrInUse when somebody holds it. Creates the file.
  virtual Result<std::unique_ptr<FileLock>> Lock(const std::string& path) = 0;
  // A number that stays as long as the directory exists in its place and that a copy of it does not
  // share (the inode).
  virtual Result<uint64_t> DirectoryNumber(const std::string& directory) = 0;
};

// A file of `size` zero bytes, really written (an fdatasync into it later has no metadata to
// update: 95 µs instead of 145 on the reference machine) and synced. Its name is not: see
// FileSystem::SyncDirectory.
Status CreateZeroFilled(FileSystem& fs, const std::string& path, uint64_t size);

// The whole content. kErrDamaged beyond `max_bytes`.
Result<std::string> ReadWhole(FileSystem& fs, const std::string& path, uint64_t max_bytes);

// `content` under `path`, durably and atomically: temporary file, sync, rename, directory sync.
Status WriteAtomically(FileSystem& fs, const std::string& directory, const std::string& name,
                       std::string_view content);

std::string JoinPath(std::string_view directory, std::string_view name);

// The one of the operating system; stateless.
FileSystem& PosixFileSystem();

// The same, but files are read and written past the operating system's cache where their file
// system can do that; elsewhere they are ordinary ones. For files of whole blocks: every offset and
// size is a multiple of kDirectBytes. Memory that does not begin at one costs a copy.
FileSystem& DirectFileSystem();

}  // namespace pgquorum

#include "base/pure.h"
