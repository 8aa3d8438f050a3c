#include "cli/backup/file_chain.h"

#include <algorithm>

#include "cli/backup/sealed_file.h"
#include "cli/common/console.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

constexpr char kChainHint[] =
    "Give --input for the full backup, and again for each file that builds on it, oldest first.";

Status CheckIsFull(const fs::path& directory) {
  const Result<std::string> label = identity::ReadFile(directory / "backup_label");
  return label.ok() && label.value().find("\nINCREMENTAL FROM LSN:") != std::string::npos
             ? InvalidArgument("the first file is an incremental backup").WithHint(kChainHint)
             : label.status();
}

Status MoveContents(const fs::path& from, const fs::path& to) {
  std::error_code error;
  const std::vector<fs::path> entries(fs::directory_iterator(from, error), {});
  for (auto entry = entries.begin(); entry != entries.end() && !error; ++entry) {
    fs::rename(*entry, to / entry->filename(), error);
  }
  return error ? SystemError("could not move the files of " + from.string())
                     .WithDetail(error.message())
               : identity::SyncDirectory(to);
}

}  // namespace

Result<BackupFile> BackupFile::Open(const std::string& path) {
  BackupFile opened;
  opened.path_ = path;
  std::error_code error;
  const uint64_t size = fs::file_size(path, error);
  opened.bytes_ = error ? 0 : size;
  opened.file_.open(path, std::ios::binary);
  if (!opened.file_) {
    return SystemErrorErrno("could not open " + path);
  }
  return opened;
}

Status BackupFile::Unpack(const Secrets& secrets, const fs::path& directory,
                          const ProgressSink& progress, const char* member) {
  SealedReader reader(file_);
  Status read = reader.Begin(secrets.passphrase);
  const auto next = [&] {
    const Result<std::string> bytes = read.ok() ? reader.Read() : read;
    read = bytes.status();
    const auto offset = static_cast<uint64_t>(std::max<std::streamoff>(file_.tellg(), 0));
    progress("reading " + path_,
             offset == 0 ? 100 : static_cast<uint32_t>(offset * 100 / (bytes_ + 1)));
    return bytes.ok() ? bytes.value() : "";
  };
  Status unpacked;
  if (read.ok() && !directory.empty()) {
    Command tar;
    tar.argv = {"/usr/bin/env", "tar", "--extract", "--no-same-owner", "--directory", directory};
    if (member != nullptr) {
      tar.argv.emplace_back(member);
    }
    tar.more_input = next;
    unpacked = RunOrFail(tar, "unpack the backup").status();
  }
  // tar may stop reading before the last chunk.
  while (unpacked.ok() && !next().empty()) {
  }
  if (read.ok()) {
    return unpacked;
  }
  return Status::Error(read.sqlstate(), read.message() + ": " + path_)
      .WithDetail(read.detail())
      .WithHint(read.hint());
}

Status CheckIncrementalSupport(const Installation& installation) {
  return Exists(installation.Program("pg_combinebackup"))
             ? Status::Ok()
             : Status::Error("0A000", "incremental backup files need PostgreSQL 17 or later")
                   .WithHint("Use a repository: system.configure_backup().");
}

Result<bool> UnpackChain(const Installation& installation, std::vector<BackupFile>& chain,
                         const Secrets& secrets, const fs::path& data,
                         const ProgressSink& progress) {
  if (chain.size() == 1) {
    const Status unpacked = chain.front().Unpack(secrets, data, progress);
    RemoveQuietly(data / kBackupManifest, true);
    const Status full = unpacked.ok() ? CheckIsFull(data) : unpacked;
    return full.ok() ? Result<bool>(false) : full;
  }
  // Nothing else is known to be writable and on the same file system.
  const fs::path parts = data / "pgquorum_parts";
  Command combine;
  combine.argv = {installation.Program("pg_combinebackup"), "--no-manifest", "--output",
                  parts / "all"};
  Status status = identity::MakeDirectory(parts);
  bool all_have_checksums = true;
  bool last_has_checksums = false;
  for (std::size_t i = 0; i < chain.size() && status.ok(); ++i) {
    const fs::path part = parts / std::to_string(i + 1);
    combine.argv.push_back(part);
    status = identity::MakeDirectory(part);
    status = status.ok() ? chain[i].Unpack(secrets, part, progress) : status;
    const Result<ControlData> control = status.ok() ? ReadControlData(installation, part) : status;
    status = control.status();
    last_has_checksums = control.ok() && control.value().checksums;
    all_have_checksums = all_have_checksums && last_has_checksums;
  }
  if (!status.ok()) {
    return status;
  }
  progress("combining the files", 0);
  status = RunOrFail(combine, "combine the backups").status();
  status = status.ok() ? MoveContents(parts / "all", data) : std::move(status).WithHint(kChainHint);
  RemoveQuietly(parts, true);
  return status.ok() ? Result<bool>(last_has_checksums && !all_have_checksums) : status;
}

}  // namespace pgquorum::cli
