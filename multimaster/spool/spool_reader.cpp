#include "multimaster/spool/spool_reader.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/large_buffer.h"
#include "base/storage/errors.h"
#include "multimaster/errors.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

constexpr std::size_t kReadAheadBytes = std::size_t{256} << 10;

}  // namespace

SpoolReader::SpoolReader(FileSystem& fs, std::string directory, const SpoolIdentity& identity,
                         Origin origin, uint64_t next)
    : fs_(fs), directory_(std::move(directory)), identity_(identity), origin_(origin), next_(next) {
  PGQUORUM_CHECK(next > 0);
}

void SpoolReader::Seek(uint64_t next) {
  PGQUORUM_CHECK(next > 0);
  next_ = next;
  file_.reset();
}

Status SpoolReader::Damaged() const {
  return Status::Error(kErrDamaged, "spool file \"" +
                                        JoinPath(directory_, SpoolSegmentName(segment_)) +
                                        "\" is damaged at offset " + std::to_string(offset_));
}

// First sequences of the origin's segments, ascending.
Result<std::vector<uint64_t>> SpoolReader::Segments() const {
  Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  std::vector<uint64_t> firsts;
  for (const std::string& name : names.value()) {
    std::optional<SpoolSegment> segment = ParseSpoolSegmentName(name);
    if (segment && segment->origin == origin_) {
      firsts.push_back(segment->first);
    }
  }
  std::sort(firsts.begin(), firsts.end());
  return firsts;
}

// Opens the segment that holds next_.
Status SpoolReader::Locate() {
  Result<std::vector<uint64_t>> firsts = Segments();
  if (!firsts.ok()) {
    return firsts.status();
  }
  auto behind = std::upper_bound(firsts.value().begin(), firsts.value().end(), next_);
  if (behind == firsts.value().begin()) {
    return Status::Error(kErrSequenceGap, "the spool no longer holds transaction " +
                                              std::to_string(next_) + " of origin " +
                                              origin_.ToString());
  }
  uint64_t limit = behind == firsts.value().end() ? 0 : *behind;
  if (file_ && *(behind - 1) == segment_.first) {
    limit_ = limit;
    return Damaged();  // nothing else holds it
  }
  Status opened = Open(*(behind - 1));
  limit_ = limit;
  return opened;
}

Status SpoolReader::Open(uint64_t first) {
  file_.reset();  // whatever fails below: it is not this segment's
  segment_ = {origin_, first};
  Result<std::unique_ptr<File>> file =
      fs_.Open(JoinPath(directory_, SpoolSegmentName(segment_)), OpenMode::kRead);
  if (!file.ok()) {
    return file.status();
  }
  file_ = std::move(file).value();
  seed_ = SpoolSeed(identity_, segment_);
  offset_ = 0;
  Status loaded = Load(kSpoolHeaderBytes);
  Status valid = loaded.ok() ? CheckSpoolHeader(rest(), identity_, segment_) : loaded;
  if (!valid.ok()) {
    file_.reset();
    return valid;
  }
  Skip(kSpoolHeaderBytes);
  return Status::Ok();
}

// The newest segment whose first transaction is not behind `position`: none before it is needed.
Status SpoolReader::SeekBehind(uint64_t position) {
  Result<std::vector<uint64_t>> firsts = Segments();
  if (!firsts.ok() || firsts.value().empty()) {
    return firsts.status();
  }
  uint64_t next = firsts.value().front();
  for (auto first = firsts.value().rbegin(); first != firsts.value().rend(); ++first) {
    Status opened = Open(*first);
    if (opened.sqlstate() == kErrDamaged) {
      continue;  // Read reports it, after all that lies in front
    }
    if (!opened.ok()) {
      return opened;
    }
    std::optional<LogRecordHeader> header = ParseLogRecordHeader(rest(), seed_, kMaxSpooledBytes);
    if (header && header->second <= position) {
      next = *first;
      break;
    }
  }
  Seek(next);
  return Status::Ok();
}

// Reads the file anew from offset_ on, `bytes` and some more.
Status SpoolReader::Load(std::size_t bytes) {
  at_ = 0;
  filled_ = 0;
  if (buffer_.size() < std::max(bytes, kReadAheadBytes)) {
    buffer_.resize(std::max(bytes, kReadAheadBytes));
  }
  Result<std::size_t> got = file_->Read(offset_, buffer_.data(), buffer_.size());
  if (!got.ok()) {
    return got.status();
  }
  filled_ = got.value();
  return Status::Ok();
}

void SpoolReader::Skip(std::size_t bytes) {
  offset_ += bytes;
  at_ = std::min(at_ + bytes, filled_);
}

// Whether there is a record at offset_, of which all that is needed lies in the buffer: the payload
// of a transaction that comes before next_ is not looked at.
Result<bool> SpoolReader::ParseHere(SpoolRecord& record) {
  std::optional<LogRecordHeader> header = ParseLogRecordHeader(rest(), seed_, kMaxSpooledBytes);
  if (!header) {
    return false;
  }
  std::size_t whole = LogRecordBytes(header->length);
  if (header->first < next_) {
    record.sequence = header->first;
    record.bytes = whole;
    return true;
  }
  if (rest().size() < whole) {
    Status loaded = Load(whole);
    if (!loaded.ok()) {
      return loaded;
    }
  }
  std::optional<SpoolRecord> parsed = ParseSpoolRecord(rest(), seed_);
  if (parsed) {
    record = *parsed;
  }
  return parsed.has_value();
}

// Spares who follows the writer a list of all segments behind each transaction.
bool SpoolReader::NextSegmentIsMissing() const {
  std::string path = JoinPath(directory_, SpoolSegmentName({origin_, next_}));
  return limit_ == 0 && fs_.Open(path, OpenMode::kRead).status().sqlstate() == kErrFileMissing;
}

// The record at offset_. The buffer may have been read before the record was written, and a newer
// segment may have begun since the file was opened. Nothing: whoever follows is where the writer
// is. `has_some`: whether what comes next was trimmed can wait for the next call.
Result<std::optional<SpoolRecord>> SpoolReader::NextRecord(bool follows, bool has_some) {
  SpoolRecord record;
  for (bool fresh = false;;) {
    if (!file_ || (limit_ != 0 && next_ >= limit_)) {
      Status located = Locate();
      if (!located.ok()) {
        return located;
      }
    }
    Result<bool> parsed = ParseHere(record);
    if (!parsed.ok()) {
      return parsed.status();
    }
    if (parsed.value()) {
      return std::optional(record);
    }
    if (fresh && follows && has_some && NextSegmentIsMissing()) {
      return std::optional<SpoolRecord>();
    }
    Status retry = fresh ? Locate() : Load(kReadAheadBytes);
    if (fresh && follows && file_ && limit_ == 0 && retry.sqlstate() == kErrDamaged) {
      return std::optional<SpoolRecord>();
    }
    if (!retry.ok()) {
      return retry;
    }
    fresh = !fresh;
  }
}

Result<std::vector<SpooledTransaction>> SpoolReader::Read(uint64_t durable, std::size_t max_bytes) {
  std::vector<SpooledTransaction> read;
  std::size_t bytes = 0;
  uint64_t start = next_;
  while (next_ <= durable) {
    Result<std::optional<SpoolRecord>> record = NextRecord(durable == kWhatIsThere, !read.empty());
    caught_up_ = record.ok() && !record.value();
    if (caught_up_ || (!record.ok() && !read.empty())) {
      break;  // what comes next is told when it is asked for
    }
    if (!record.ok()) {
      Seek(start);
      return record.status();
    }
    const SpoolRecord& found = *record.value();
    if (found.sequence > next_) {
      Status damaged = Damaged();
      Seek(start);
      return damaged;
    }
    if (found.sequence == next_ && found.kind == SpoolRecordKind::kTransaction) {
      if (!read.empty() && bytes + found.payload.size() > max_bytes) {
        break;
      }
      bytes += found.payload.size();
      read.push_back({found.sequence, found.position, std::string(found.payload)});
      ++next_;
    }
    Skip(found.bytes);
  }
  if (ReleaseIfLarge(buffer_)) {
    at_ = filled_ = 0;
  }
  return read;
}

}  // namespace pgquorum::replication
