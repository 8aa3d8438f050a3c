// PostgreSQL's data directory and tablespaces, copied step by step while the server runs, as its
// documentation of the low-level backup interface asks for: between pg_backup_start() and
// pg_backup_stop(), without what belongs to the running server alone. Files may change, grow, come
// and go meanwhile; the write-ahead log makes the copy whole.
//
// Every file is durable when its step has ended, names are after SyncDirectories().
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"

namespace pgquorum::fusion::server {

struct CopyCounters {
  std::atomic<uint64_t> total_bytes;  // when it began
  std::atomic<uint64_t> bytes;
};

class DataCopy {
 public:
  explicit DataCopy(CopyCounters& counters) : counters_(counters) {}

  // `to` exists and is empty; `tablespaces` gets a directory for each tablespace, named by its oid.
  // Left out: pg_wal's files, global/pg_control, and the file `without` of the data directory.
  Status Begin(const std::string& from, const std::string& to, const std::string& tablespaces,
               const std::string& without);
  // About a MiB, or some small files. False: everything is copied.
  Result<bool> Step();
  Status SyncDirectories();

 private:
  struct Entry {
    std::string from;
    std::string to;
  };

  Status Walk(const std::string& from, const std::string& to, int depth);
  Status WalkTablespaces(const std::string& from);
  Status MakeDirectory(const std::string& path);
  Status OpenNext();

  CopyCounters& counters_;
  std::string without_;
  std::string tablespaces_;
  std::vector<std::string> directories_;
  std::vector<Entry> files_;  // to be copied, the last first
  std::unique_ptr<File> source_;
  std::unique_ptr<File> target_;
  uint64_t offset_ = 0;
  std::vector<char> buffer_;
};

// The first `length` bytes of a file, then zeros up to `size`; durable. kErrDamaged when it is
// shorter.
Status CopyBeginning(const std::string& from, const std::string& to, uint64_t length,
                     uint64_t size);

}  // namespace pgquorum::fusion::server
