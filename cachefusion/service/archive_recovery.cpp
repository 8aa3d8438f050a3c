#include "cachefusion/service/archive_recovery.h"

#include "base/storage/errors.h"
#include "cachefusion/service/thread_replay.h"
#include "cachefusion/storage/redo_hold.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kSpoolStorageId = 1;
// Each replay ends with writing its pages.
constexpr uint64_t kReplayBatchBytes = uint64_t{256} << 20;

RedoAddress UnreplayedFrom(const ClusterCut& replayed, Incarnation thread) {
  return RedoHold{0, 0, 0, replayed.last, replayed.ends}.NeededFrom(thread);
}

Status ChainIsBroken() {
  return Status::Error(kErrDamaged, "the archive lacks redo of fusion tables");
}

}  // namespace

Status ArchiveRecovery::Spool(RedoChunk chunk) {
  const uint64_t payload = copy_.redo_file_bytes - kRedoFileHeaderBytes;
  spooled_bytes_ += chunk.records.size();
  Status status;
  for (uint64_t at = chunk.begin.value(); status.ok() && !chunk.records.empty();) {
    const std::string_view part = chunk.records.substr(0, payload - at % payload);
    const Result<std::unique_ptr<File>> file =
        copy_.fs.Open(JoinPath(copy_.directory, RedoFileName(chunk.thread, at / payload)),
                      OpenMode::kOpenOrCreate);
    status = file.ok() ? file.value()->Write(
                             0, EncodeRedoFileHeader(kSpoolStorageId, chunk.thread, at / payload))
                       : file.status();
    status = status.ok() ? file.value()->Write(kRedoFileHeaderBytes + at % payload, part) : status;
    at += part.size();
    chunk.records.remove_prefix(part.size());
  }
  return status;
}

Status ArchiveRecovery::RemoveSpooled(bool all) {
  const uint64_t payload = copy_.redo_file_bytes - kRedoFileHeaderBytes;
  const Result<std::vector<std::string>> names = copy_.fs.List(copy_.directory);
  Status status = names.status();
  for (std::size_t i = 0; status.ok() && i < names.value().size(); ++i) {
    const std::optional<RedoFileId> id = ParseRedoFileName(names.value()[i]);
    if (id && (all || id->number < UnreplayedFrom(replayed_, id->incarnation).value() / payload)) {
      status = copy_.fs.Remove(JoinPath(copy_.directory, names.value()[i]));
    }
  }
  return status;
}

Status ArchiveRecovery::Replay() {
  std::vector<ThreadSpan> spans;
  for (const ThreadEnds* ends : {&reached_.ends, &reached_.ended}) {
    for (const auto& [thread, end] : *ends) {
      if (const RedoAddress begin = UnreplayedFrom(replayed_, thread); begin <= end) {
        spans.push_back({thread, begin, end, ends == &reached_.ended});
      }
    }
  }
  if (spans.size() != replayed_.ends.size() + (reached_.last - replayed_.last)) {
    return ChainIsBroken();
  }
  ThreadReplay replay(copy_, kSpoolStorageId, spans, pages_, ThreadReplay::Base::kCut);
  Result<bool> more = true;
  while (more.ok() && more.value()) {
    more = replay.Step();
  }
  replayed_ = reached_;
  spooled_bytes_ = 0;
  return more.ok() ? RemoveSpooled(/*all=*/false) : more.status();
}

// A step in which a life begins or ends is replayed by itself: ExportRedo() has judged only that.
Status ArchiveRecovery::Advance(const ClusterCut& cut) {
  if (cut.chain != reached_.chain) {
    return ChainIsBroken();
  }
  const bool same_threads = cut.last == reached_.last && cut.ends.size() == reached_.ends.size();
  if (Status status = same_threads ? Status::Ok() : Replay(); !status.ok()) {
    return status;
  }
  reached_ = cut;
  return same_threads && spooled_bytes_ < kReplayBatchBytes ? Status::Ok() : Replay();
}

Status ArchiveRecovery::Apply(const Shipment& shipment) {
  if (const auto* chunk = std::get_if<RedoChunk>(&shipment)) {
    return Spool(*chunk);
  }
  const auto* cut = std::get_if<ClusterCut>(&shipment);
  return cut != nullptr && cut->lsn > reached_.lsn ? Advance(*cut) : Status::Ok();
}

Status ArchiveRecovery::Finish(const StorageIdentity& identity) {
  Status status = Replay();
  status = status.ok() ? RemoveSpooled(/*all=*/true) : status;
  return status.ok() ? SealCopy(copy_, reached_, identity) : status;
}

}  // namespace pgquorum::fusion
