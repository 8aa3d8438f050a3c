#include "cli/backup/scratch.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <string>

#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

constexpr std::string_view kScratchPrefix = "pgquorum-scratch-";

// -1 if another process has the lock.
int LockDirectory(const fs::path& path) {
  const int fd = open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0) {
    close(fd);
    return -1;
  }
  return fd;
}

void RemoveScratch(const fs::path& path, int lock) {
  std::error_code error;
  fs::permissions(path / "data" / "pg_tblspc", fs::perms::owner_all, error);  // see replay.cpp
  RemoveQuietly(path, true);
  close(lock);
}

}  // namespace

Result<Scratch> Scratch::Create(const fs::path& parent) {
  std::string path = parent / (std::string(kScratchPrefix) + "XXXXXX");
  const int lock = mkdtemp(path.data()) == nullptr ? -1 : LockDirectory(path);
  if (lock < 0) {
    return SystemErrorErrno("could not create a directory in " + parent.string());
  }
  return Scratch(path, lock);
}

void Scratch::Sweep(const fs::path& parent) {
  std::error_code error;
  for (fs::directory_iterator entry(parent, error), end; !error && entry != end;
       entry.increment(error)) {
    // An empty one may be about to be locked.
    const fs::path& path = entry->path();
    if (path.filename().string().starts_with(kScratchPrefix) && !IsEmptyDirectory(path)) {
      if (const int lock = LockDirectory(path); lock >= 0) {
        RemoveScratch(path, lock);
      }
    }
  }
}

Scratch::~Scratch() {
  if (lock_ >= 0) {
    RemoveScratch(path_, lock_);
  }
}

Status CheckRoom(const fs::path& directory, uint64_t bytes) {
  constexpr uint64_t kReserve = uint64_t{256} << 20;
  std::error_code error;
  const uint64_t free = fs::space(directory, error).available;
  if (error || free >= bytes + kReserve) {
    return Status::Ok();
  }
  return Status::Error("53100", "there is not enough room in " + directory.string())
      .WithDetail(std::to_string(free >> 20) + " MB are free, and " +
                  std::to_string((bytes + kReserve) >> 20) + " MB are needed.")
      .WithHint("Verification and flashback use pgquorum.backup_scratch_directory.");
}

}  // namespace pgquorum::cli
