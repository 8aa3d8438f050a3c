// Reads backup files: a full one, and the incremental ones that build on it.
#pragma once

#include <fstream>
#include <vector>

#include "cli/backup/pgbackrest.h"
#include "cli/common/server.h"

namespace pgquorum::cli {

inline constexpr char kBackupManifest[] = "backup_manifest";

class BackupFile {
 public:
  static Result<BackupFile> Open(const std::string& path);

  // Authenticates all of it, once. An empty `directory` gets nothing; a `member` is extracted
  // alone.
  Status Unpack(const Secrets& secrets, const fs::path& directory, const ProgressSink& progress,
                const char* member = nullptr);

 private:
  std::string path_;
  std::ifstream file_;
  uint64_t bytes_ = 0;
};

// 0A000 unless these programs know incremental backups.
Status CheckIncrementalSupport(const Installation& installation);

// Fills the empty directory `data` with the state of the last file. True if that file has data
// checksums and an earlier one has none: pages from that one then fail the check.
Result<bool> UnpackChain(const Installation& installation, std::vector<BackupFile>& chain,
                         const Secrets& secrets, const fs::path& data,
                         const ProgressSink& progress);

}  // namespace pgquorum::cli
