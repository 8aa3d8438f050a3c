// One stanza of a repository, reached through the program pgbackrest.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "cli/backup/secrets.h"
#include "cli/common/process.h"
#include "backup/catalog.h"
#include "backup/records.h"

namespace pgquorum::cli {

// Long work tells of its phase, and how much of that is done.
using ProgressSink = std::function<void(const std::string& phase, uint32_t percent)>;

inline constexpr char kDataCorrupted[] = "XX001";
inline constexpr backup::Lsn kEndOfTime{UINT64_MAX};

class PgBackRest {
 public:
  enum class Segments : uint8_t { kList, kSkip };

  // `scratch` takes logs and fetched files.
  PgBackRest(fs::path config, std::string stanza, fs::path scratch)
      : config_(std::move(config)), stanza_(std::move(stanza)), scratch_(std::move(scratch)) {}

  // Writes the configuration file. `options` are added to those of the repository.
  static Status Configure(const fs::path& config, const backup::Repository& repository,
                          const Secrets& secrets, backup::Options options);
  // Without a running cluster. An empty `stanza` is the only one; a cluster's name also finds it.
  static Result<PgBackRest> Open(const std::string& location, const std::string& stanza,
                                 const Secrets& secrets, const fs::path& scratch);

  // As in "pgBackRest 2.45".
  static std::string Version();

  Command Prepare(const std::vector<std::string>& arguments) const;
  // Standard output. `what` completes "could not". XX001 if a file is damaged or missing.
  static Result<std::string> Finish(const Command& command, const std::string& what);
  Result<std::string> Call(const std::vector<std::string>& arguments,
                           const std::string& what) const {
    return Finish(Prepare(arguments), what);
  }
  // For a backup or restore. The command's own while_waiting is still called.
  Status FinishWithProgress(Command command, const std::string& what, const std::string& phase,
                            const ProgressSink& progress) const;

  Status Push(const fs::path& file) const;
  // A file of the catalog. Unlike archive-get, this needs no data directory. XX001 if it is
  // damaged.
  Result<std::string> ReadWalFile(const backup::Catalog& catalog, const std::string& name) const;
  // Without the segments, no backup appears restorable.
  Result<backup::Catalog> ReadCatalog(Segments segments = Segments::kList) const;
  // The one that held at `lsn`, if the repository has any as old.
  Result<std::optional<backup::ClusterDescription>> ReadDescription(const backup::Catalog& catalog,
                                                                    backup::Lsn lsn) const;

  const fs::path& config() const { return config_; }
  const std::string& stanza() const { return stanza_; }
  const fs::path& scratch() const { return scratch_; }
  // Known only after Open().
  bool encrypted() const { return encrypted_; }

 private:
  // Paths begin with the archive's id.
  Result<std::string> ListArchive(const std::string& archive_id, Segments segments) const;
  Result<std::string> ReadArchived(const std::string& path, const std::string& name) const;

  fs::path config_;
  std::string stanza_;
  fs::path scratch_;
  bool encrypted_ = false;
};

}  // namespace pgquorum::cli
