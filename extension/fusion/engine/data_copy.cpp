#include "extension/fusion/engine/data_copy.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <system_error>

#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion::server {
namespace {

namespace files = std::filesystem;

constexpr std::size_t kCopyBytes = std::size_t{1} << 20;
constexpr int kFilesAStep = 16;
constexpr int kMaxDepth = 16;

// Directories whose content is the running server's, and files of the same kind.
constexpr std::array<std::string_view, 8> kEmptied = {"pg_wal",       "pg_stat_tmp", "pg_replslot",
                                                      "pg_dynshmem",  "pg_notify",   "pg_serial",
                                                      "pg_snapshots", "pg_subtrans"};
constexpr std::array<std::string_view, 9> kLeftOut = {
    "postmaster.pid",   "postmaster.opts",      "backup_label",
    "tablespace_map",   "backup_manifest",      "postgresql.auto.conf.tmp",
    "current_logfiles", "current_logfiles.tmp", "pg_control"};

template <std::size_t N>
bool Has(const std::array<std::string_view, N>& names, std::string_view name) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

bool Temporary(std::string_view name) {
  return name.starts_with("pgsql_tmp") || name.starts_with("pg_internal.init");
}

Status Failed(const std::string& path, const std::error_code& error) {
  return Status::Error(kErrIo, "could not read \"" + path + "\": " + error.message());
}

bool Vanished(const std::error_code& error) {
  return error == std::errc::no_such_file_or_directory;
}

}  // namespace

Status DataCopy::MakeDirectory(const std::string& path) {
  directories_.push_back(path);
  return PosixFileSystem().MakeDirectory(path);
}

Status DataCopy::Begin(const std::string& from, const std::string& to,
                       const std::string& tablespaces, const std::string& without) {
  buffer_.resize(kCopyBytes);
  without_ = without;
  tablespaces_ = tablespaces;
  Status status = Walk(from, to, 0);
  if (status.ok()) {
    status = MakeDirectory(JoinPath(JoinPath(to, "pg_wal"), "archive_status"));
  }
  return status;
}

Status DataCopy::Walk(const std::string& from, const std::string& to, int depth) {
  Status made = MakeDirectory(to);
  if (!made.ok()) {
    return made;
  }
  if (depth > kMaxDepth) {
    return Status::Error("54000", "\"" + from + "\" lies too deep in the data directory");
  }
  std::error_code error;
  files::directory_iterator entries(from, error);
  for (; !error && entries != files::directory_iterator(); entries.increment(error)) {
    std::string name = entries->path().filename().string();
    std::string path = entries->path().string();
    if (Temporary(name) || Has(kLeftOut, name) || (depth == 0 && name == without_)) {
      continue;
    }
    std::error_code look;
    files::file_status is = files::status(path, look);  // of what a link leads to
    Status status = Status::Ok();
    if (depth == 0 && Has(kEmptied, name)) {
      status = MakeDirectory(JoinPath(to, name));
    } else if (depth == 0 && name == "pg_tblspc") {
      status = MakeDirectory(JoinPath(to, name));
      status = status.ok() ? WalkTablespaces(path) : status;
    } else if (files::is_directory(is)) {
      status = Walk(path, JoinPath(to, name), depth + 1);
    } else if (files::is_regular_file(is)) {
      uint64_t size = files::file_size(path, look);
      counters_.total_bytes.fetch_add(look ? 0 : size);
      files_.push_back({path, JoinPath(to, name)});
    }
    if (!status.ok()) {
      return status;
    }
  }
  return error && !Vanished(error) ? Failed(from, error) : Status::Ok();
}

Status DataCopy::WalkTablespaces(const std::string& from) {
  std::error_code error;
  files::directory_iterator entries(from, error);
  for (; !error && entries != files::directory_iterator(); entries.increment(error)) {
    Status status = MakeDirectory(tablespaces_);
    if (status.ok()) {
      status = Walk(entries->path().string(),
                    JoinPath(tablespaces_, entries->path().filename().string()), 1);
    }
    if (!status.ok()) {
      return status;
    }
  }
  return error ? Failed(from, error) : Status::Ok();
}

// Nothing is open afterwards when the file is gone.
Status DataCopy::OpenNext() {
  Result<std::unique_ptr<File>> source =
      PosixFileSystem().Open(files_.back().from, OpenMode::kRead);
  if (!source.ok()) {
    files_.pop_back();
    return source.status().sqlstate() == kErrFileMissing ? Status::Ok() : source.status();
  }
  Result<std::unique_ptr<File>> target =
      PosixFileSystem().Open(files_.back().to, OpenMode::kCreate);
  if (!target.ok()) {
    return target.status();
  }
  source_ = std::move(source).value();
  target_ = std::move(target).value();
  offset_ = 0;
  return Status::Ok();
}

Result<bool> DataCopy::Step() {
  std::size_t copied = 0;
  for (int ended = 0; ended < kFilesAStep && copied < kCopyBytes;) {
    if (source_ == nullptr) {
      if (files_.empty()) {
        return false;
      }
      Status opened = OpenNext();
      if (!opened.ok()) {
        return opened;
      }
      continue;
    }
    Result<std::size_t> got = source_->Read(offset_, buffer_.data(), buffer_.size());
    if (!got.ok()) {
      return got.status();
    }
    Status status =
        got.value() == 0 ? target_->Sync() : target_->Write(offset_, {buffer_.data(), got.value()});
    if (!status.ok()) {
      return status;
    }
    offset_ += got.value();
    copied += got.value();
    counters_.bytes.fetch_add(got.value());
    if (got.value() == 0) {
      source_.reset();
      target_.reset();
      files_.pop_back();
      ++ended;
    }
  }
  return true;
}

Status DataCopy::SyncDirectories() {
  for (const std::string& directory : directories_) {
    Status synced = PosixFileSystem().SyncDirectory(directory);
    if (!synced.ok()) {
      return synced;
    }
  }
  return Status::Ok();
}

Status CopyBeginning(const std::string& from, const std::string& to, uint64_t length,
                     uint64_t size) {
  Result<std::unique_ptr<File>> source = PosixFileSystem().Open(from, OpenMode::kRead);
  if (!source.ok()) {
    return source.status();
  }
  Result<std::unique_ptr<File>> target = PosixFileSystem().Open(to, OpenMode::kCreate);
  if (!target.ok()) {
    return target.status();
  }
  std::vector<char> buffer(kCopyBytes);
  for (uint64_t at = 0; at < size;) {
    std::size_t part = std::min<uint64_t>(buffer.size(), (at < length ? length : size) - at);
    if (at < length) {
      Result<std::size_t> got = source.value()->Read(at, buffer.data(), part);
      if (!got.ok()) {
        return got.status();
      }
      if (got.value() != part) {
        return Status::Error(kErrDamaged, "\"" + from + "\" is too short");
      }
    } else {
      std::memset(buffer.data(), 0, part);
    }
    Status written = target.value()->Write(at, {buffer.data(), part});
    if (!written.ok()) {
      return written;
    }
    at += part;
  }
  return target.value()->Sync();
}

}  // namespace pgquorum::fusion::server
