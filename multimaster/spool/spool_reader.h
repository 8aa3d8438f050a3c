// Reads one origin's transactions from the spool's files, in order, from any process: senders and
// appliers have one each. What is durable never changes, so nothing is locked; the owner of the
// spool says how far that is.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"
#include "multimaster/spool/spool_format.h"

namespace pgquorum::replication {

// For SpoolReader::Read: up to what can be read now, durable or not.
inline constexpr uint64_t kWhatIsThere = UINT64_MAX;

struct SpooledTransaction {
  uint64_t sequence = 0;
  uint64_t position = 0;  // see SpoolRecord
  std::string bytes;
};

class SpoolReader {
 public:
  // Begins with the transaction `next` (at least 1).
  SpoolReader(FileSystem& fs, std::string directory, const SpoolIdentity& identity, Origin origin,
              uint64_t next);

  // The transactions from next() up to `durable` (Watermarks::durable): as many as fit into
  // `max_bytes`, at least one, none when next() is above `durable`. kErrSequenceGap: next() was
  // trimmed, the reader's site needs another source or a new copy. After any error the reader
  // stands where it was. With kWhatIsThere a reader follows the writer, whose records it may see
  // before they are durable: an end that does not verify is where the writer is, or damage. The
  // caller tells them apart by how far the writer says that it has come. When another writer has
  // opened the spool, the reader begins anew with SeekBehind.
  Result<std::vector<SpooledTransaction>> Read(uint64_t durable, std::size_t max_bytes);

  // Goes back to where somebody begins who has everything of the origin up to `position`. What
  // comes first may be older than that: `position` of each says so. Does nothing when the origin
  // has no files yet.
  Status SeekBehind(uint64_t position);

  Origin origin() const { return origin_; }
  uint64_t next() const { return next_; }
  // The last Read with kWhatIsThere came to where the writer was.
  bool caught_up() const { return caught_up_; }
  void Seek(uint64_t next);

 private:
  Result<std::vector<uint64_t>> Segments() const;
  Status Open(uint64_t first);
  Status Locate();
  Status Load(std::size_t bytes);
  void Skip(std::size_t bytes);
  std::string_view rest() const { return std::string_view(buffer_).substr(at_, filled_ - at_); }
  Result<bool> ParseHere(SpoolRecord& record);
  bool NextSegmentIsMissing() const;
  Result<std::optional<SpoolRecord>> NextRecord(bool follows, bool has_some);
  Status Damaged() const;

  FileSystem& fs_;
  std::string directory_;
  SpoolIdentity identity_;
  Origin origin_;
  uint64_t next_;
  bool caught_up_ = false;

  std::unique_ptr<File> file_;  // null: not located yet
  SpoolSegment segment_;
  uint64_t limit_ = 0;  // first sequence of the segment behind it; 0: none when it was located
  uint32_t seed_ = 0;
  uint64_t offset_ = 0;  // of the next record, in the file
  std::string buffer_;   // a part of the file: the first filled_ bytes
  std::size_t filled_ = 0;
  std::size_t at_ = 0;  // of the next record, in the buffer
};

}  // namespace pgquorum::replication

#include "base/pure.h"
