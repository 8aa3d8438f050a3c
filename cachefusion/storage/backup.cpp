#include "cachefusion/storage/backup.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/page/page.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/recovery.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kBufferBytes = std::size_t{1} << 20;
constexpr uint64_t kRedoAStep = uint64_t{4} << 20;
constexpr int kRecordsAStep = 20000;

}  // namespace

StorageBackup::StorageBackup(FileSystem& fs, Storage& storage, std::string from, std::string to,
                             InstanceId instance, std::size_t redo_file_bytes,
                             BackupCounters& counters)
    : fs_(fs),
      storage_(storage),
      from_(std::move(from)),
      to_(std::move(to)),
      instance_(instance),
      redo_file_bytes_(redo_file_bytes),
      counters_(counters),
      pages_({fs, from_}, {fs, to_}, storage.latches(), counters),
      buffer_(kBufferBytes) {}

void StorageBackup::Release() {
  if (holds_redo_) {
    storage_.ReleaseRedo();
    holds_redo_ = false;
  }
}

Result<bool> StorageBackup::Begin(uint64_t storage_id) {
  Result<ControlState> control = storage_.HoldRedo();
  if (!control.ok()) {
    return control.status();
  }
  holds_redo_ = true;
  storage_id_ = storage_id;
  begin_ = control.value();
  redo_copied_ = begin_.checkpoint.value();
  Status listed = pages_.Begin();
  return listed.ok() ? Result<bool>(true) : listed;
}

Result<bool> StorageBackup::Step() {
  uint64_t there = end_ == 0 ? storage_.redo().durable().value() : end_;
  Status copied = CopyRedo(std::min(there, redo_copied_ + kRedoAStep));
  if (!copied.ok()) {
    return copied;
  }
  if (end_ == 0) {
    Result<bool> more = pages_.Step();
    return more.ok() ? Result<bool>(more.value() || there > redo_copied_ + kRedoAStep) : more;
  }
  return redo_copied_ < end_ ? Result<bool>(true) : ReadRedoBack();
}

Result<bool> StorageBackup::Cut(const std::function<void()>& note) {
  {
    LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kExclusive);
    end_ = storage_.redo().end().value();
    note();
  }
  Status flushed = storage_.FlushRedo(RedoAddress(end_));
  return flushed.ok() ? Result<bool>(true) : flushed;
}

Status StorageBackup::OpenRedo(uint64_t number) {
  std::string name = RedoFileName(begin_.incarnation, number);
  Result<std::unique_ptr<File>> source = fs_.Open(JoinPath(from_, name), OpenMode::kRead);
  if (!source.ok()) {
    return source.status();
  }
  Result<std::unique_ptr<File>> target = fs_.Open(JoinPath(to_, name), OpenMode::kCreate);
  if (!target.ok()) {
    return target.status();
  }
  redo_source_ = std::move(source).value();
  redo_target_ = std::move(target).value();
  return redo_target_->Write(0, EncodeRedoFileHeader(storage_id_, begin_.incarnation, number));
}

Status StorageBackup::CopyRedo(uint64_t to) {
  while (redo_copied_ < to) {
    if (redo_target_ == nullptr) {
      Status opened = OpenRedo(redo_copied_ / payload());
      if (!opened.ok()) {
        return opened;
      }
    }
    uint64_t in_file = redo_copied_ % payload();
    std::size_t length = std::min({to - redo_copied_, payload() - in_file, buffer_.size()});
    Result<std::size_t> got =
        redo_source_->Read(kRedoFileHeaderBytes + in_file, buffer_.data(), length);
    if (!got.ok()) {
      return got.status();
    }
    if (got.value() != length) {
      return DamagedFile(RedoFileName(begin_.incarnation, redo_copied_ / payload()),
                         "is cut short");
    }
    Status status = redo_target_->Write(kRedoFileHeaderBytes + in_file, {buffer_.data(), length});
    redo_copied_ += length;
    counters_.redo_bytes.fetch_add(length);
    if (status.ok() && redo_copied_ % payload() == 0) {
      status = CloseRedo();
    }
    if (!status.ok()) {
      return status;
    }
  }
  storage_.HoldRedoFrom(RedoAddress(redo_copied_));
  return redo_copied_ == end_ ? CloseRedo() : Status::Ok();
}

Status StorageBackup::CloseRedo() {
  if (redo_target_ == nullptr) {
    return Status::Ok();
  }
  Status synced = redo_target_->Sync();
  redo_source_.reset();
  redo_target_.reset();
  return synced;
}

// What a recovery of the copy will read: whole up to the cut, and it names what was removed.
Result<bool> StorageBackup::ReadRedoBack() {
  if (reader_ == nullptr) {
    reader_ = std::make_unique<RedoReader>(fs_, to_, storage_id_, begin_.incarnation,
                                           begin_.checkpoint, redo_file_bytes_);
  }
  for (int i = 0; i < kRecordsAStep; ++i) {
    auto next = reader_->Next();
    if (!next.ok()) {
      return next.status();
    }
    if (!next.value()) {
      return reader_->position() == RedoAddress(end_)
                 ? Result<bool>(false)
                 : Status::Error(kErrDamaged, "the redo of the fusion storage does not verify")
                       .WithDetail("Byte " + std::to_string(reader_->position().value()) +
                                   " of thread " + std::to_string(begin_.incarnation.value()) +
                                   ".");
    }
    if (next.value()->type == RedoType::kRemoveSegment) {
      removed_.insert(next.value()->segment);
    }
  }
  return true;
}

Status StorageBackup::Finish(const StorageIdentity& identity) {
  PGQUORUM_CHECK(identity.storage_id == storage_id_ && end_ != 0 && redo_copied_ == end_);
  SegmentStore copied(fs_, to_);
  for (uint64_t segment : removed_) {
    Status removed = copied.Remove(segment);
    if (!removed.ok()) {
      return removed;
    }
  }
  Release();
  // A storage that was a cluster's has the transaction tables of other instances. If it becomes one
  // again, they must not give the same numbers.
  for (uint8_t number = 1; number <= kMaxInstances; ++number) {
    const InstanceId other(number);
    Result<ControlState> control = ReadControl(fs_, from_, other);
    if (other == instance_ || control.status().sqlstate() == kErrFileMissing) {
      continue;
    }
    if (!control.ok()) {
      return control.status();
    }
    control.value().storage_id = storage_id_;
    control.value().known = {};  // that was said of the original's files
    if (Status written = ReplaceControl(fs_, to_, other, control.value()); !written.ok()) {
      return written;
    }
  }
  begin_.known = {RedoAddress(end_)};
  return CreateStorage(fs_, to_, identity, instance_, begin_);
}

}  // namespace pgquorum::fusion
