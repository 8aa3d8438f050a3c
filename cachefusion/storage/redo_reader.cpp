#include <algorithm>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/redo_log.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kReadBytes = std::size_t{1} << 20;

}  // namespace

RedoReader::RedoReader(FileSystem& fs, std::string directory, uint64_t storage_id,
                       Incarnation incarnation, RedoAddress begin, std::size_t file_bytes,
                       const KnownExtent& known)
    : fs_(fs),
      directory_(std::move(directory)),
      storage_id_(storage_id),
      incarnation_(incarnation),
      position_(begin.value()),
      file_bytes_(file_bytes),
      known_(known),
      window_begin_(begin.value()) {}

Status RedoReader::SyncFiles() {
  Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    std::optional<RedoFileId> id = ParseRedoFileName(name);
    if (!id || id->incarnation != incarnation_) {
      continue;
    }
    Result<std::unique_ptr<File>> file = fs_.Open(JoinPath(directory_, name), OpenMode::kReadWrite);
    Status status = file.ok() ? file.value()->Sync() : file.status();
    if (!status.ok()) {
      return status;
    }
  }
  return fs_.SyncDirectory(directory_);
}

Result<bool> RedoReader::OpenFile(uint64_t number) {
  if (file_ != nullptr && file_number_ == number) {
    return true;
  }
  file_.reset();
  Result<std::unique_ptr<File>> file =
      fs_.Open(JoinPath(directory_, RedoFileName(incarnation_, number)), OpenMode::kRead);
  if (!file.ok()) {
    return file.status().sqlstate() == kErrFileMissing ? Result<bool>(false) : file.status();
  }
  std::string header(kRedoFileHeaderBytes, '\0');
  Result<std::size_t> got = file.value()->Read(0, header.data(), header.size());
  if (!got.ok()) {
    return got.status();
  }
  // Files get their name when they are whole, so a wrong header is damage, not a torn write.
  if (header != EncodeRedoFileHeader(storage_id_, incarnation_, number)) {
    return DamagedFile(RedoFileName(incarnation_, number), "has a damaged header");
  }
  file_ = std::move(file).value();
  file_number_ = number;
  return true;
}

Result<bool> RedoReader::Fill(std::size_t length) {
  while (window_begin_ + window_.size() < position_ + length) {
    uint64_t from = window_begin_ + window_.size();
    Result<bool> open = OpenFile(from / payload());
    if (!open.ok() || !open.value()) {
      return open;
    }
    std::size_t want = std::min<uint64_t>(kReadBytes, payload() - from % payload());
    std::size_t old = window_.size();
    window_.resize(old + want);
    Result<std::size_t> got =
        file_->Read(kRedoFileHeaderBytes + from % payload(), window_.data() + old, want);
    if (!got.ok()) {
      return got.status();
    }
    window_.resize(old + got.value());
    if (got.value() == 0) {
      return false;
    }
  }
  return true;
}

Result<bool> RedoReader::ProvesDurability(uint64_t number) {
  const Result<bool> open = OpenFile(number);
  if (!open.ok() || !open.value()) {
    return open;
  }
  const uint64_t first = std::max(position_, number * payload());
  std::string buffer(payload() - first % payload(), '\0');
  const Result<std::size_t> got =
      file_->Read(kRedoFileHeaderBytes + first % payload(), buffer.data(), buffer.size());
  if (!got.ok()) {
    return got.status();
  }
  // No length can be trusted any more, but each record names its thread and its own address.
  const std::string_view bytes(buffer.data(), got.value());
  ByteWriter thread;
  thread.U64(incarnation_.value());
  for (std::size_t place = bytes.find(thread.data(), kRedoPlaceOffset);
       place != std::string_view::npos; place = bytes.find(thread.data(), place + 1)) {
    const std::size_t begin = place - kRedoPlaceOffset;
    const RedoAddress address(first + begin);
    if (ByteReader(bytes.substr(place + sizeof(uint64_t))).U64() == address.value() &&
        DecodeRecord(bytes.substr(begin, ClaimedLength(bytes.substr(begin))), incarnation_, address,
                     record_)
            .ok() &&
        record_.durable > position()) {
      return true;
    }
  }
  return false;
}

Status RedoReader::CheckEnd(bool out_of_bytes) {
  const uint64_t read_to = window_begin_ + window_.size();
  const bool missing = out_of_bytes && file_ == nullptr;
  const auto damaged = [&](uint64_t at, const char* fault) {
    return DamagedFile(RedoFileName(incarnation_, at / payload()), fault)
        .WithDetail("The redo cannot be read from position " + std::to_string(position_) +
                    " on, and may hold committed transactions there.");
  };
  const Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  bool goes_on = position() < known_.redo;
  for (const std::string& name : names.value()) {
    const std::optional<RedoFileId> id = ParseRedoFileName(name);
    if (!id || id->incarnation != incarnation_ || id->number < position_ / payload()) {
      continue;
    }
    if (out_of_bytes && id->number > read_to / payload()) {
      goes_on = true;
      break;
    }
    const Result<bool> proof = ProvesDurability(id->number);
    if (!proof.ok() || proof.value()) {
      return proof.ok() ? damaged(position_, "is damaged") : proof.status();
    }
  }
  if (!out_of_bytes) {
    return goes_on ? damaged(position_, "is damaged") : Status::Ok();
  }
  // The last file of a backup ends with its last record.
  if (goes_on || known_.whole_redo_files || (!missing && read_to != position_)) {
    return damaged(read_to, missing ? "is missing" : "is cut short");
  }
  return Status::Ok();
}

Result<const RedoRecord*> RedoReader::Next() {
  // What lies before the position is not needed any more; moved rarely, not for each record.
  if (position_ - window_begin_ >= kReadBytes) {
    window_.erase(0, position_ - window_begin_);
    window_begin_ = position_;
  }
  auto view = [&](std::size_t length) {
    return std::string_view(window_).substr(position_ - window_begin_, length);
  };
  Result<bool> there = Fill(sizeof(uint32_t));
  const std::size_t length =
      there.ok() && there.value() ? ClaimedLength(view(sizeof(uint32_t))) : 0;
  if (length != 0) {
    there = Fill(length);
  }
  if (!there.ok()) {
    return there.status();
  }
  if (length == 0 || !there.value() ||
      !DecodeRecord(view(length), incarnation_, RedoAddress(position_), record_).ok()) {
    const Status end = CheckEnd(!there.value());
    return end.ok() ? Result<const RedoRecord*>(nullptr) : end;
  }
  position_ += length;
  return &record_;
}

}  // namespace pgquorum::fusion
