// Writes streamed WAL into pg_wal, where the startup process finds it. POSIX only.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/storage/file.h"
#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

class WalSegmentWriter {
 public:
  // Writes `from.timeline`, beginning with the segment of `from.lsn`. Up to there the directory has
  // this WAL already, perhaps in a file of the timeline before.
  WalSegmentWriter(std::string directory, uint64_t segment_size, failover::Position from);

  // Where the next byte belongs.
  failover::Lsn next() const { return next_; }
  // Durable, and visible to replay; zero before the first Flush() that reaches `from`.
  failover::Lsn flushed() const { return flushed_; }

  // After an error the writer is of no more use.
  Status Append(std::string_view wal);
  Status Flush();

 private:
  Status Open();
  std::string TemporaryPath() const;

  std::string directory_;
  uint64_t segment_size_;
  failover::Position from_;
  failover::Lsn next_;
  failover::Lsn flushed_;
  std::unique_ptr<File> file_;
  std::string final_path_;  // while the file has its temporary name
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
