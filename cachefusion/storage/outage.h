// Errors of a storage that pass: its disk is full, or it is not mounted.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "cachefusion/storage/latches.h"

namespace pgquorum::fusion {

inline constexpr std::string_view kErrStorageAway = "58000";

inline bool IsOutage(const Status& status) {
  return status.sqlstate() == kErrDiskFull || status.sqlstate() == kErrStorageAway;
}

// Repeats `attempt` during an outage, until the process gives up or the storage is `broken`.
// Each attempt must write all its bytes again: a failed sync may have dropped them.
template <typename Attempt>
Status RetryOutage(Latches& latches, const std::atomic<uint32_t>& broken, Attempt attempt) {
  Status status = attempt();
  for (int failures = 1; !status.ok() && IsOutage(status) &&
                         latches.AwaitStorage(status, failures) && broken.load() == 0;
       ++failures) {
    status = attempt();
  }
  return status;
}

// The files of a storage that exists. An empty mount point shows every file as missing and accepts
// new ones, so both are kErrStorageAway unless the storage is there. Other paths are passed on.
class MountedFiles final : public FileSystem {
 public:
  MountedFiles(FileSystem& fs, std::string directory) : fs_(fs), directory_(std::move(directory)) {}

  Status CheckMounted();

  Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override;
  Status Rename(const std::string& from, const std::string& to) override;
  Status Remove(const std::string& path) override;
  Status SyncDirectory(const std::string& directory) override;
  Result<std::vector<std::string>> List(const std::string& directory) override;
  Status MakeDirectory(const std::string& path) override { return fs_.MakeDirectory(path); }
  Result<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    return fs_.Lock(path);
  }
  Result<uint64_t> DirectoryNumber(const std::string& path) override {
    return fs_.DirectoryNumber(path);
  }

 private:
  bool Covers(std::string_view path) const;
  // The result counts only if the storage was there before and after.
  template <typename Operation>
  auto WhileMounted(const std::string& path, Operation operation) -> decltype(operation());

  FileSystem& fs_;
  std::string directory_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
