#include "bgworkers/consensus/wal_segment_writer.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "backup/archive/wal_file.h"
#include "base/storage/files.h"
#include "sqlstates.h"

#include "base/pure.h"

namespace pgquorum::consensus {

using failover::Lsn;

WalSegmentWriter::WalSegmentWriter(std::string directory, uint64_t segment_size,
                                   failover::Position from)
    : directory_(std::move(directory)),
      segment_size_(segment_size),
      from_(from),
      next_(from.lsn.value() - from.lsn.value() % segment_size) {}

// PostgreSQL removes such files after a crash.
std::string WalSegmentWriter::TemporaryPath() const {
  return JoinPath(directory_, "xlogtemp.pgquorum");
}

Status WalSegmentWriter::Open() {
  FileSystem& files = PosixFileSystem();
  failover::History timeline;
  timeline.timeline = from_.timeline;
  std::string path = JoinPath(directory_, archive::SegmentFileName(timeline, next_, segment_size_));
  if (!identity::FileExists(path)) {
    final_path_ = std::exchange(path, TemporaryPath());
    // A leftover may be a second name of a segment.
    Status created = identity::RemoveFileDurably(path);
    if (created.ok()) {
      created = CreateZeroFilled(files, path, segment_size_);
    }
    if (!created.ok()) {
      return created;
    }
  }
  Result<std::unique_ptr<File>> file = files.Open(path, OpenMode::kReadWrite);
  if (!file.ok()) {
    return file.status();
  }
  file_ = std::move(file).value();
  return Status::Ok();
}

Status WalSegmentWriter::Append(std::string_view wal) {
  while (!wal.empty()) {
    const uint64_t offset = next_.value() % segment_size_;
    const std::string_view part = wal.substr(0, segment_size_ - offset);
    Status status = file_ ? Status::Ok() : Open();
    if (status.ok()) {
      status = file_->Write(offset, part);
    }
    next_ = next_ + part.size();
    if (status.ok() && offset + part.size() == segment_size_) {
      status = Flush();
      file_.reset();
    }
    if (!status.ok()) {
      return status;
    }
    wal.remove_prefix(part.size());
  }
  return Status::Ok();
}

Status WalSegmentWriter::Flush() {
  // Replay prefers the later timeline's file, which must not hide what the earlier one has.
  if (!file_ || next_ < from_.lsn || next_ == flushed_) {
    return Status::Ok();
  }
  Status status = file_->Sync();
  if (status.ok() && !final_path_.empty()) {
    // No rename: it would replace a file that PostgreSQL has made meanwhile.
    if (link(TemporaryPath().c_str(), final_path_.c_str()) != 0) {
      const std::string reason = identity::ErrnoText(errno);
      return Status::Error(sqlstate::kIoError, "could not create " + final_path_ + ": " + reason);
    }
    final_path_.clear();
    status = identity::RemoveFileDurably(TemporaryPath());
  }
  flushed_ = status.ok() ? next_ : flushed_;
  return status;
}

}  // namespace pgquorum::consensus
