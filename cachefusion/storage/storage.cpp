#include "cachefusion/storage/storage.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/outage.h"
#include "cachefusion/storage/redo_hold.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kLine = 64;

std::size_t Lines(std::size_t bytes) {
  return (bytes + kLine - 1) / kLine * kLine;
}

std::size_t FramesOffset() {
  return Lines(sizeof(StorageShared));
}
std::size_t HeadsOffset(const StorageSizes& sizes) {
  return FramesOffset() + Lines(sizeof(CacheFrame) * sizes.frames);
}
std::size_t RetainedOffset(const StorageSizes& sizes) {
  return HeadsOffset(sizes) + Lines(sizeof(uint32_t) * sizes.frames);
}
std::size_t RingOffset(const StorageSizes& sizes) {
  return RetainedOffset(sizes) +
         Lines(sizeof(RetainedGrants::Slot) * RetainedGrants::SlotsFor(sizes.frames));
}
std::size_t PagesOffset(const StorageSizes& sizes) {
  // Pages begin at a multiple of their size within the region.
  std::size_t end = RingOffset(sizes) + Lines(sizes.redo_ring_bytes);
  return (end + kPageBytes - 1) / kPageBytes * kPageBytes;
}

}  // namespace

std::size_t StorageSizes::MemoryBytes() const {
  return PagesOffset(*this) + kPageBytes * frames;
}

CacheMemory Storage::Lay(const StorageSizes& sizes, void* memory, StorageShared& shared) {
  PGQUORUM_CHECK(sizes.frames >= kPartitions);
  PGQUORUM_CHECK(sizes.redo_ring_bytes >= 4 * kMaxRedoRecordBytes);
  char* base = static_cast<char*>(memory);
  CacheMemory lay;
  lay.shared = &shared.cache;
  lay.frames = reinterpret_cast<CacheFrame*>(base + FramesOffset());
  lay.heads = reinterpret_cast<uint32_t*>(base + HeadsOffset(sizes));
  lay.pages = base + PagesOffset(sizes);
  lay.frame_count = sizes.frames;
  lay.retained = {reinterpret_cast<RetainedGrants::Slot*>(base + RetainedOffset(sizes)),
                  RetainedGrants::SlotsFor(sizes.frames)};
  return lay;
}

Storage::Storage(FileSystem& fs, std::string directory, InstanceId instance,
                 const StorageSizes& sizes, void* memory, Latches& latches,
                 FileSystem* segment_files)
    : fs_(fs),
      directory_(std::move(directory)),
      instance_(instance),
      latches_(latches),
      shared_(*static_cast<StorageShared*>(memory)),
      segments_(segment_files != nullptr ? *segment_files : fs, directory_),
      double_write_(segment_files != nullptr ? *segment_files : fs,
                    JoinPath(directory_, DoubleWriteName(instance))),
      redo_(fs, directory_, shared_.redo, static_cast<char*>(memory) + RingOffset(sizes),
            sizes.redo_ring_bytes, sizes.redo_file_bytes, latches),
      cache_(Lay(sizes, memory, shared_), segments_, double_write_, redo_, shared_.redo, latches) {}

Status Storage::Open(const ControlState& control) {
  PGQUORUM_CHECK(!broken() && shared_.cache.gate.state() == GateState::kStopped);
  shared_.storage_id.store(control.storage_id);
  shared_.control_sequence.store(control.sequence);
  shared_.next_transaction.store(control.next_transaction);
  shared_.scn.store(control.next_scn);
  shared_.lazy_commits.store(0);
  shared_.visibility_map.store(control.visibility_map);
  shared_.transaction_blocks.store(control.known.transaction_blocks);
  Status status = redo_.Start(control.storage_id, control.incarnation);
  if (status.ok()) {
    status = WriteControl(RedoAddress(kFirstRedoAddress), control.oldest_unresolved, false);
  }
  if (status.ok() && interconnect_ != nullptr) {
    shared_.cache.gate.OpenConnected(Epoch(control.incarnation.value()));
    return status;
  }
  if (status.ok()) {
    status = redo_.RemoveBefore(RedoAddress(kFirstRedoAddress));
  }
  if (status.ok()) {
    shared_.cache.gate.OpenSole(Epoch(control.incarnation.value()));
  }
  return status;
}

Status Storage::Retry(const std::function<Status()>& attempt) {
  return RetryOutage(latches_, shared_.redo.broken, attempt);
}

ControlState Storage::CurrentControl() const {
  ControlState state;
  state.storage_id = shared_.storage_id.load();
  state.incarnation = redo_.incarnation();
  state.checkpoint = RedoAddress(shared_.checkpoint.load());
  state.next_transaction = shared_.next_transaction.load();
  state.next_scn = shared_.scn.load();
  state.oldest_unresolved = shared_.oldest_unresolved.load();
  state.visibility_map = shared_.visibility_map.load();
  state.known = {redo_.durable(), shared_.transaction_blocks.load(), true};
  return state;
}

Status Storage::SaveControl(ControlState state) {
  state.sequence = shared_.control_sequence.load() + 1;
  Status written = Retry([&] { return WriteControlSlots(fs_, directory_, instance_, state); });
  if (written.ok()) {
    shared_.control_sequence.store(state.sequence);
    shared_.checkpoint.store(state.checkpoint.value());
    shared_.oldest_unresolved.store(state.oldest_unresolved);
    shared_.known_redo.store(state.known.redo.value());
    shared_.visibility_map.store(state.visibility_map);
  } else {
    shared_.redo.broken.store(1);
  }
  return written;
}

Status Storage::WriteControl(RedoAddress checkpoint, uint64_t oldest_unresolved, bool clean) {
  ControlState state = CurrentControl();
  state.checkpoint = checkpoint;
  state.clean = clean;
  state.oldest_unresolved = oldest_unresolved;
  if (clean) {
    state.known = {.redo = {}, .transaction_blocks = state.known.transaction_blocks};
  }
  Status written = SaveControl(state);
  if (written.ok()) {
    shared_.checkpoints.fetch_add(1);
  }
  return written;
}

// Another process may have extended the file and not synced it yet.
Status Storage::MeasureTransactionTable() {
  const Result<uint32_t> blocks = segments_.Blocks(instance_.value());
  if (!blocks.ok() || blocks.value() <= shared_.transaction_blocks.load()) {
    return blocks.status();
  }
  Status synced = segments_.SyncFileOf({instance_.value(), blocks.value() - 1});
  if (synced.ok()) {
    shared_.transaction_blocks.store(blocks.value());
  }
  return synced;
}

Status Storage::NoteIdleRedo() {
  const RedoAddress end = redo_.end();
  if (std::exchange(redo_seen_, end) != end ||
      redo_.durable().value() <= shared_.known_redo.load()) {
    return Status::Ok();
  }
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  return broken() ? BrokenStorage() : SaveControl(CurrentControl());
}

Status Storage::Checkpoint(uint64_t oldest_unresolved) {
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  RedoAddress begin = redo_.end();
  Result<std::size_t> written = cache_.WriteOlderThan(begin, SIZE_MAX);
  if (!written.ok()) {
    return written.status();
  }
  RedoAddress checkpoint = cache_.OldestDirty(begin);
  // After the frames: a page that leaves dirty counts here before its frame is clean.
  if (uint64_t past = shared_.past_images_from.load(); past != 0) {
    checkpoint = std::min(checkpoint, RedoAddress(past));
  }
  // The control file must never name a place, or outcomes, that the thread has not reached.
  Status status = redo_.Flush(begin);
  if (status.ok()) {
    status = Retry([this] { return MeasureTransactionTable(); });
  }
  if (status.ok()) {
    status = WriteControl(checkpoint, oldest_unresolved, false);
  }
  uint64_t held = shared_.redo_held.load();
  RedoAddress needed = held == 0 ? checkpoint : std::min(checkpoint, RedoAddress(held));
  if (interconnect_ != nullptr) {
    const RedoAddress unshipped = RedoHoldInForce(fs_, directory_).NeededFrom(redo_.incarnation());
    needed =
        std::min(needed, std::max(unshipped, begin - std::min(begin.value(), kMaxHeldRedoBytes)));
  }
  return status.ok() ? redo_.RemoveBefore(needed, interconnect_ == nullptr) : status;
}

Status Storage::SaveCounters(uint64_t oldest_unresolved) {
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  Status flushed = redo_.Flush(redo_.end());
  return flushed.ok()
             ? WriteControl(RedoAddress(shared_.checkpoint.load()), oldest_unresolved, false)
             : flushed;
}

Status Storage::EnableVisibilityMap() {
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  if (broken() || shared_.redo_held.load() != 0) {
    return broken() ? BrokenStorage() : Status::Ok();
  }
  ControlState state = CurrentControl();
  state.visibility_map = true;
  return SaveControl(state);
}

Result<ControlState> Storage::HoldRedo() {
  // No checkpoint meanwhile, and no removal of a segment is half done: its record lies behind the
  // checkpoint as long as one of its files is there.
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  if (shared_.redo_held.load() != 0) {
    return Status::Error(kErrInUse, "a backup of the fusion storage is being made already");
  }
  Result<ControlState> control = ReadControl(fs_, directory_, instance_);
  if (control.ok()) {
    shared_.redo_held.store(control.value().checkpoint.value());
  }
  return control;
}

Result<std::size_t> Storage::WriteBehind(uint64_t max_redo_bytes, std::size_t max_pages) {
  uint64_t end = redo_.end().value();
  if (end <= max_redo_bytes) {
    return std::size_t{0};
  }
  return cache_.WriteOlderThan(RedoAddress(end - max_redo_bytes), max_pages);
}

Status Storage::Close(uint64_t oldest_unresolved) {
  shared_.cache.gate.Stop();
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kExclusive);
  RedoAddress end = redo_.end();
  Result<std::size_t> written = cache_.WriteOlderThan(RedoAddress(UINT64_MAX), SIZE_MAX);
  if (!written.ok()) {
    return written.status();
  }
  Status status = redo_.Flush(redo_.end());
  if (status.ok()) {
    status = Retry([this] { return MeasureTransactionTable(); });
  }
  if (!status.ok()) {
    return status;
  }
  // Somebody still changed pages: then this was no good order, and the next start replays.
  bool clean = redo_.end() == end && cache_.OldestDirty(end) == end;
  return WriteControl(cache_.OldestDirty(end), oldest_unresolved, clean);
}

// Under the double-write latch. After a failed batch its images may be the only whole copies.
Status Storage::ClearDoubleWrite() {
  return broken() ? BrokenStorage() : Retry([this] { return double_write_.Clear(); });
}

Status Storage::ForgetSegment(uint64_t segment) {
  RedoRecord record;
  record.type = RedoType::kRemoveSegment;
  record.segment = segment;
  std::string bytes = EncodeRecord(record);
  cache_.Forget(segment);
  if (interconnect_ != nullptr) {
    // An old image here would pass for a later version than another instance's of the new page.
    const LatchHold hold(latches_, kDoubleWriteLatch, LatchMode::kExclusive);
    if (Status cleared = ClearDoubleWrite(); !cleared.ok()) {
      return cleared;
    }
  }
  Result<RedoRange> range = redo_.Append(bytes);
  // Before the files go: a recovery that finds pages missing must know why.
  return range.ok() ? redo_.Flush(range.value().end) : range.status();
}

Status Storage::RemoveSegment(uint64_t segment) {
  const LatchHold removing(latches_, kRemovalLatch, LatchMode::kShared);
  if (interconnect_ != nullptr) {
    return RemoveEverywhere(segment);
  }
  // No checkpoint may pass the record before the files are gone: recovery would not finish it.
  LatchHold hold(latches_, kCheckpointLatch, LatchMode::kShared);
  Status status = ForgetSegment(segment);
  return status.ok() ? Retry([&] { return segments_.Remove(segment); }) : status;
}

// The instances cannot log the removal at once, and the redo of some of them alone has gaps. So a
// file voids all of it until each has its own record.
Status Storage::RemoveEverywhere(uint64_t segment) {
  const std::string path = JoinPath(directory_, RemovalName(segment));
  Status status = Retry([&] {
    const Status made = fs_.Open(path, OpenMode::kOpenOrCreate).status();
    return made.ok() ? fs_.SyncDirectory(directory_) : made;
  });
  if (status.ok()) {
    status = interconnect_->ForgetSegment(segment);
  }
  if (status.ok()) {
    status = Retry([&] { return segments_.Remove(segment); });
  }
  if (status.ok()) {
    status = fs_.Remove(path);
  }
  return status.ok() ? fs_.SyncDirectory(directory_) : status;
}

Status Storage::CutSegment(uint64_t segment, uint32_t blocks) {
  Status status;
  {
    // An image of such a page would pass for a later version than its next ones.
    LatchHold hold(latches_, kDoubleWriteLatch, LatchMode::kExclusive);
    status = ClearDoubleWrite();
    if (status.ok()) {
      status = Retry([&] { return segments_.Cut(segment, blocks); });
    }
  }
  if (status.ok()) {
    cache_.Blank(segment, blocks);
  } else {
    shared_.redo.broken.store(1);  // the cache may differ from what the disk has
  }
  return status;
}

// The limit comes first: a backup and a late reader must not take what is gone for damage or for a
// running transaction.
Status Storage::TruncateTransactions(InstanceId instance, uint32_t pages) {
  const Result<uint32_t> before = TruncatedTransactionPages(instance);
  if (!before.ok() || before.value() >= pages) {
    return before.status();
  }
  const Status noted =
      WriteAtomically(fs_, directory_, TruncationName(instance), EncodeTruncation(pages));
  return noted.ok() ? segments_.Discard(instance.value(), pages) : noted;
}

Result<uint32_t> Storage::TruncatedTransactionPages(InstanceId instance) {
  return ReadTruncation(fs_, directory_, instance);
}

Result<uint64_t> Storage::SavedOldestUnresolved(InstanceId instance) {
  const Result<ControlState> control = ReadControl(fs_, directory_, instance);
  if (!control.ok() && control.status().sqlstate() != kErrFileMissing) {
    return control.status();
  }
  return control.ok() ? control.value().oldest_unresolved : 0;
}

Result<bool> Storage::IsBeingRemoved(uint64_t segment) {
  const Status found =
      fs_.Open(JoinPath(directory_, RemovalName(segment)), OpenMode::kRead).status();
  return found.ok() || found.sqlstate() == kErrFileMissing ? Result<bool>(found.ok()) : found;
}

Result<std::vector<uint64_t>> Storage::UnfinishedRemovals() {
  Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  std::vector<uint64_t> segments;
  for (const std::string& name : names.value()) {
    if (std::optional<uint64_t> segment = ParseRemovalName(name)) {
      segments.push_back(*segment);
    }
  }
  return segments;
}

Status WriteControlSlots(FileSystem& fs, const std::string& directory, InstanceId instance,
                         const ControlState& state) {
  Result<std::unique_ptr<File>> file =
      fs.Open(JoinPath(directory, ControlName(instance)), OpenMode::kReadWrite);
  if (!file.ok()) {
    return file.status().sqlstate() == kErrFileMissing
               ? ReplaceControl(fs, directory, instance, state)
               : file.status();
  }
  // If the slots differ, the first one written is the older one.
  const std::string sector = EncodeControl(state);
  const Status first = file.value()->WriteDurably(state.sequence % 2 * kControlSlotBytes, sector);
  return first.ok()
             ? file.value()->WriteDurably((state.sequence + 1) % 2 * kControlSlotBytes, sector)
             : first;
}

Status ReplaceControl(FileSystem& fs, const std::string& directory, InstanceId instance,
                      const ControlState& state) {
  std::string slot = EncodeControl(state);
  slot.resize(kControlSlotBytes);
  return WriteAtomically(fs, directory, ControlName(instance), slot + slot);
}

Result<ControlState> ReadControl(FileSystem& fs, const std::string& directory,
                                 InstanceId instance) {
  std::string path = JoinPath(directory, ControlName(instance));
  Result<std::string> bytes = ReadWhole(fs, path, 2 * kControlSlotBytes);
  if (!bytes.ok()) {
    return bytes.status();
  }
  std::string_view view = bytes.value();
  Result<ControlState> best = DamagedFile(ControlName(instance), "is damaged");
  for (std::size_t at = 0; at + kSectorBytes <= view.size(); at += kControlSlotBytes) {
    Result<ControlState> slot = DecodeControl(view.substr(at, kSectorBytes));
    if (!slot.ok() && slot.status().sqlstate() == kErrUnknownFormat) {
      return slot;
    }
    if (slot.ok() && (!best.ok() || slot.value().sequence > best.value().sequence)) {
      best = slot;
    }
  }
  return best;
}

}  // namespace pgquorum::fusion
