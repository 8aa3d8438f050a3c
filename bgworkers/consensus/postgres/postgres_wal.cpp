#include "bgworkers/consensus/postgres/postgres_wal.h"

#include <dirent.h>
#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <memory>
#include <set>

#include "base/storage/file.h"
#include "base/storage/files.h"
#include "sqlstates.h"

namespace pgquorum::consensus {

namespace {

std::optional<uint32_t> Hex(std::string_view digits) {
  uint32_t value = 0;
  auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value, 16);
  if (error != std::errc() || end != digits.data() + digits.size()) {
    return std::nullopt;
  }
  return value;
}

}  // namespace

std::optional<uint64_t> SegmentOfName(std::string_view name, uint32_t segment_size) {
  if (name.size() != 24 || segment_size == 0) {
    return std::nullopt;
  }
  const std::optional<uint32_t> timeline = Hex(name.substr(0, 8));
  const std::optional<uint32_t> high = Hex(name.substr(8, 8));
  const std::optional<uint32_t> low = Hex(name.substr(16, 8));
  const uint64_t per_id = (uint64_t{1} << 32) / segment_size;
  if (!timeline || !high || !low || *low >= per_id) {
    return std::nullopt;
  }
  return *high * per_id + *low;
}

Result<uint64_t> OldestSegment(const std::string& data_directory, uint64_t newest,
                               uint32_t segment_size) {
  const std::string directory = data_directory + "/pg_wal";
  std::unique_ptr<DIR, int (*)(DIR*)> dir(opendir(directory.c_str()), closedir);
  if (!dir) {
    return Status::Error(sqlstate::kIoError, "could not open directory \"" + directory +
                                                 "\": " + identity::ErrnoText(errno));
  }
  std::set<uint64_t> present;
  errno = 0;
  while (const dirent* entry = readdir(dir.get())) {
    if (const std::optional<uint64_t> segment = SegmentOfName(entry->d_name, segment_size)) {
      present.insert(*segment);
    }
    errno = 0;
  }
  if (errno != 0) {
    return Status::Error(sqlstate::kIoError, "could not read directory \"" + directory +
                                                 "\": " + identity::ErrnoText(errno));
  }
  uint64_t oldest = present.contains(newest) ? newest : std::max<uint64_t>(newest, 1) - 1;
  if (!present.contains(oldest)) {
    return newest + 1;
  }
  while (oldest > 0 && present.contains(oldest - 1)) {
    --oldest;
  }
  return oldest;
}

Result<int> HandOverSpareSegments(const std::string& data_directory, uint64_t last_used,
                                  failover::Timeline next, uint32_t segment_size) {
  constexpr std::size_t kTimelineDigits = 8;
  const std::string directory = data_directory + "/pg_wal/";
  const Result<std::vector<std::string>> names = PosixFileSystem().List(directory);
  if (!names.ok()) {
    return names.status();
  }
  char prefix[kTimelineDigits + 1];
  std::snprintf(prefix, sizeof prefix, "%08X", next.value());
  int renamed = 0;
  for (const std::string& name : names.value()) {
    if (SegmentOfName(name, segment_size).value_or(0) <= last_used || name >= prefix) {
      continue;
    }
    const std::string status = directory + "archive_status/" + name;
    const std::string target = directory + prefix + name.substr(kTimelineDigits);
    if (identity::FileExists(status + ".ready") || identity::FileExists(status + ".done") ||
        identity::FileExists(target)) {
      continue;
    }
    // The promotion flushes the directory before it writes any WAL.
    if (Status moved = PosixFileSystem().Rename(directory + name, target); !moved.ok()) {
      return moved;
    }
    ++renamed;
  }
  return renamed;
}

uint64_t TemporaryBytesBesideWal(const std::string& data_directory) {
  constexpr uint64_t kStatBlockBytes = 512;
  struct stat wal = {};
  if (stat((data_directory + "/pg_wal").c_str(), &wal) != 0) {
    return 0;
  }
  uint64_t bytes = 0;
  // A parallel query keeps its files in a directory of their own.
  for (const char* pattern : {"/base/pgsql_tmp/*", "/base/pgsql_tmp/*/*",
                              "/pg_tblspc/*/*/pgsql_tmp/*", "/pg_tblspc/*/*/pgsql_tmp/*/*"}) {
    glob_t found = {};
    const bool listed = glob((data_directory + pattern).c_str(), GLOB_NOSORT, nullptr, &found) == 0;
    for (std::size_t i = 0; listed && i < found.gl_pathc; ++i) {
      struct stat file = {};
      if (stat(found.gl_pathv[i], &file) == 0 && file.st_dev == wal.st_dev) {
        bytes += static_cast<uint64_t>(file.st_blocks) * kStatBlockBytes;
      }
    }
    globfree(&found);
  }
  return bytes;
}

void WriteOutNewSegment(const std::string& data_directory, int32_t pid) {
  const std::string path = data_directory + "/pg_wal/xlogtemp." + std::to_string(pid);
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd >= 0) {
    sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    close(fd);
  }
}

}  // namespace pgquorum::consensus
