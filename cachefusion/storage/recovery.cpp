#include "cachefusion/storage/recovery.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <new>
#include <optional>
#include <span>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/storage/errors.h"
#include "base/storage/large_memory.h"
#include "cachefusion/page/page_change.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/double_write.h"
#include "cachefusion/storage/redo_log.h"
#include "cachefusion/storage/segment_store.h"
#include "cachefusion/storage/storage.h"
#include "cachefusion/storage/locations.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// Read at once, with what lies between wanted pages: a second request costs more than eight pages.
constexpr uint32_t kRunPages = 1024;
constexpr uint32_t kReadGap = 8;
// Written together when there are so many, with what the last run adds.
constexpr std::size_t kBatchPages = kLongBatchPages - kRunPages;

using Removals = std::map<uint64_t, RedoAddress>;  // segment -> its last removal

// Repeats what the redo did to pages, page by page in the order of the files: a page's changes
// concern no other page. No cache, no gate, no grants.
class Replay {
 public:
  Replay(FileSystem& fs, const std::string& directory, InstanceId instance,
         const RecoveryOptions& options, RecoveryCounters& counters)
      : counters_(counters),
        segments_(options.segment_files != nullptr ? *options.segment_files : fs, directory),
        double_write_(options.segment_files != nullptr ? *options.segment_files : fs,
                      JoinPath(directory, DoubleWriteName(instance))),
        change_bytes_(options.change_bytes),
        changes_(change_bytes_ + kLongestRecord) {}

  SegmentStore& segments() { return segments_; }
  Result<int> RepairTornPages() { return double_write_.Repair(segments_); }

  // Keeps the record's changes for Repeat(). False: there is no room before that.
  bool Keep(const RedoRecord& record) {
    if (used_ + chains_.size() * kChainBytes >= change_bytes_) {
      return false;
    }
    for (std::size_t i = 0; i < record.pages; ++i) {
      const RedoPage& page = record.page[i];
      auto* change = new (changes_.bytes() + used_)
          Change{nullptr, page.psn_before, record.address, page.delta.size()};
      std::memcpy(changes_.bytes() + used_ + sizeof(Change), page.delta.data(), page.delta.size());
      used_ += Change::Room(page.delta.size());
      Chain& chain = chains_[page.id];
      (chain.last != nullptr ? chain.last->next : chain.first) = change;
      chain.last = change;
    }
    return true;
  }

  // Repeats what was kept, and has room again. What came before a segment's removal is void.
  // `redo_bytes`: how much of the redo has been repeated then.
  Status Repeat(const Removals& removals, uint64_t redo_bytes, RecoveryReport& report) {
    std::vector<Work> work;
    for (const auto& [id, chain] : chains_) {
      auto removed = removals.find(id.segment);
      const Change* first = chain.first;
      while (removed != removals.end() && first != nullptr && first->address < removed->second) {
        first = first->next;
      }
      if (first != nullptr) {
        work.push_back({id, first});
      }
    }
    std::sort(work.begin(), work.end(), [](const Work& a, const Work& b) { return a.id < b.id; });
    // Between two wanted pages of a run there are less than kReadGap others.
    LargeMemory pages(std::min(kLongBatchPages, work.size() * kReadGap) * kPageBytes);
    pages_ = pages.bytes();
    uint64_t before = counters_.redo_bytes.load(std::memory_order_relaxed);
    for (std::size_t first = 0, end = 0; first < work.size(); first = end) {
      end = EndOfRun(work, first);
      Status status = RepeatRun(std::span(work).subspan(first, end - first), report);
      if (status.ok() && (changed_.size() >= kBatchPages || end == work.size())) {
        status = WriteChanged();
      }
      if (!status.ok()) {
        return status;
      }
      counters_.redo_bytes.store(before + (redo_bytes - before) * end / work.size(),
                                 std::memory_order_relaxed);
    }
    counters_.redo_bytes.store(redo_bytes, std::memory_order_relaxed);
    chains_.clear();
    used_ = 0;
    return segments_.SyncWrites();
  }

 private:
  // The bytes of its delta follow.
  struct Change {
    const Change* next;  // of the same page
    Psn psn_before;
    RedoAddress address;  // of the record
    std::size_t length;

    static std::size_t Room(std::size_t length) {
      return sizeof(Change) + (length + alignof(Change) - 1) / alignof(Change) * alignof(Change);
    }
    std::string_view delta() const { return {reinterpret_cast<const char*>(this + 1), length}; }
  };
  static constexpr std::size_t kLongestRecord =
      kMaxRedoRecordBytes + kMaxRedoPages * (sizeof(Change) + alignof(Change));
  struct Chain {
    const Change* first = nullptr;
    Change* last = nullptr;
  };
  static constexpr std::size_t kChainBytes = 96;  // about, with its places in map and work list
  struct Work {
    PageId id;
    const Change* first;
  };

  // Pages that are read together lie in one file.
  static std::size_t EndOfRun(const std::vector<Work>& work, std::size_t first) {
    PageId begin = work[first].id;
    std::size_t end = first + 1;
    while (end < work.size() && work[end].id.segment == begin.segment &&
           work[end].id.block - work[end - 1].id.block <= kReadGap &&
           work[end].id.block - begin.block < kRunPages &&
           work[end].id.block / kSegmentPartBlocks == begin.block / kSegmentPartBlocks) {
      ++end;
    }
    return end;
  }

  char* RoomFor(std::size_t page) const { return pages_ + page * kPageBytes; }

  // There are less than kBatchPages changed pages, so there is room for the run behind them.
  Status RepeatRun(std::span<const Work> run, RecoveryReport& report) {
    PageId begin = run.front().id;
    std::size_t behind = changed_.size();
    Result<uint32_t> read =
        segments_.ReadRun(begin, run.back().id.block - begin.block + 1, RoomFor(behind));
    if (!read.ok()) {
      return read.status();
    }
    for (const Work& work : run) {
      const char* found = RoomFor(behind + work.id.block - begin.block);
      if (CheckPage(found, work.id) == PageCheck::kDamaged) {
        return UnrecoverablePage(DamagedPage(work.id));
      }
      char* page = RoomFor(changed_.size());  // never behind `found`
      if (page != found) {
        std::memcpy(page, found, kPageBytes);
      }
      uint64_t applied = report.applied;
      for (const Change* change = work.first; change != nullptr; change = change->next) {
        Status status = Apply(page, work.id, *change, report);
        if (!status.ok()) {
          return status;
        }
      }
      if (report.applied != applied) {
        changed_.push_back({work.id, page});
      }
    }
    return Status::Ok();
  }

  static Status Apply(char* page, PageId id, const Change& change, RecoveryReport& report) {
    PageHeader& header = HeaderOf(page);
    if (header.psn > change.psn_before.value()) {
      ++report.skipped;  // the page has it
      return Status::Ok();
    }
    if (header.psn < change.psn_before.value()) {
      return UnrecoverablePage(LostPage(id))
          .WithDetail("The file has version " + std::to_string(header.psn) +
                      ", and the redo continues version " +
                      std::to_string(change.psn_before.value()) + ".");
    }
    Status applied = ApplyDelta(page, change.delta());
    if (!applied.ok()) {
      return applied;
    }
    SetPageVersion(header, id, header.psn + 1);
    header.redo_incarnation = report.control.incarnation.value();
    header.redo_address = change.address.value();
    ++report.applied;
    return Status::Ok();
  }

  // The disk brings the pages to their places while the next ones are read and changed.
  Status WriteChanged() {
    if (changed_.empty()) {
      return Status::Ok();
    }
    Status written = segments_.SyncWrites();  // of the batch before
    if (written.ok()) {
      written = double_write_.BeginBatch(segments_, changed_);
    }
    segments_.BeginSync();
    counters_.pages_written.fetch_add(changed_.size(), std::memory_order_relaxed);
    changed_.clear();
    return written;
  }

  RecoveryCounters& counters_;
  SegmentStore segments_;
  DoubleWrite double_write_;
  std::size_t change_bytes_;
  LargeMemory changes_;
  std::size_t used_ = 0;  // of them
  std::unordered_map<PageId, Chain> chains_;
  char* pages_ = nullptr;           // while Repeat() runs
  std::vector<PageImage> changed_;  // they are the first ones there
};

// First pass. Returns up to where the changes were kept.
Result<RedoAddress> Survey(RedoReader reader, Replay& replay, RecoveryReport& report,
                           Removals& removals, RecoveryCounters& counters) {
  RedoAddress begin = reader.position();
  std::optional<RedoAddress> full;
  for (;;) {
    Result<const RedoRecord*> next = reader.Next();
    if (!next.ok()) {
      return next.status();
    }
    counters.redo_bytes.store(reader.position() - begin, std::memory_order_relaxed);
    if (next.value() == nullptr) {
      report.redo_bytes = reader.position() - begin;
      counters.redo_total.store(report.redo_bytes, std::memory_order_relaxed);
      return full.value_or(reader.position());
    }
    const RedoRecord& record = *next.value();
    ++report.records;
    if (!full && !replay.Keep(record)) {
      full = record.address;
    }
    // The number is the low part of a transaction's word (tx/word.h).
    uint64_t number = record.transaction & ((uint64_t{1} << 56) - 1);
    report.control.next_transaction = std::max(report.control.next_transaction, number + 1);
    if (record.type == RedoType::kRemoveSegment) {
      removals[record.segment] = record.address;
    }
  }
}

// Keeps what there is room for, and returns where that ends.
Result<RedoAddress> KeepMore(RedoReader reader, Replay& replay) {
  for (;;) {
    Result<const RedoRecord*> next = reader.Next();
    if (!next.ok()) {
      return next.status();
    }
    if (next.value() == nullptr) {
      return reader.position();
    }
    if (!replay.Keep(*next.value())) {
      return next.value()->address;
    }
  }
}

// A segment that was removed and made again has files that began empty after its removal. Its files
// may still be the old ones only if the crash came between the record and the removal; then nothing
// was made again yet.
Status FinishRemovals(RedoReader reader, SegmentStore& segments, Removals removals) {
  while (!removals.empty()) {
    Result<const RedoRecord*> next = reader.Next();
    if (!next.ok()) {
      return next.status();
    }
    if (next.value() == nullptr) {
      break;
    }
    for (std::size_t i = 0; i < next.value()->pages; ++i) {
      auto removed = removals.find(next.value()->page[i].id.segment);
      if (removed != removals.end() && next.value()->address > removed->second) {
        removals.erase(removed);
      }
    }
  }
  for (const auto& [segment, address] : removals) {
    Status status = segments.Remove(segment);
    if (!status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

// Numbers of incarnations are never used twice, not even those of starts that came to nothing.
Result<Incarnation> NextIncarnation(FileSystem& fs, const std::string& directory,
                                    Incarnation last) {
  Result<std::vector<std::string>> names = fs.List(directory);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    std::optional<RedoFileId> id = ParseRedoFileName(name);
    if (id) {
      last = std::max(last, id->incarnation);
    }
  }
  return last + 1;
}

Status ReplayThread(FileSystem& fs, const std::string& directory, InstanceId instance,
                    const RecoveryOptions& options, RecoveryReport& report) {
  const ControlState& control = report.control;
  auto reader_at = [&](RedoAddress address) {
    return RedoReader(fs, directory, control.storage_id, control.incarnation, address,
                      options.redo_file_bytes, control.known);
  };
  RecoveryCounters unwatched = {};
  RecoveryCounters& counters = options.counters != nullptr ? *options.counters : unwatched;
  counters.phase.store(RecoveryPhase::kRepairing);
  Status status = reader_at(control.checkpoint).SyncFiles();
  Replay replay(fs, directory, instance, options, counters);
  if (status.ok()) {
    Result<int> torn = replay.RepairTornPages();
    status = torn.status();
    report.torn_pages = torn.ok() ? torn.value() : 0;
  }
  if (!status.ok()) {
    return status;
  }
  counters.phase.store(RecoveryPhase::kReading);
  Removals removals;
  Result<RedoAddress> kept =
      Survey(reader_at(control.checkpoint), replay, report, removals, counters);
  if (!kept.ok()) {
    return kept.status();
  }
  status = FinishRemovals(reader_at(control.checkpoint), replay.segments(), removals);
  counters.redo_bytes.store(0, std::memory_order_relaxed);
  counters.phase.store(RecoveryPhase::kRepeating);
  RedoAddress end = control.checkpoint + report.redo_bytes;
  while (status.ok()) {
    status = replay.Repeat(removals, kept.value() - control.checkpoint, report);
    if (!status.ok() || kept.value() == end) {
      break;
    }
    kept = KeepMore(reader_at(kept.value()), replay);
    status = kept.status();
  }
  return status;
}

}  // namespace

Result<StorageIdentity> ReadIdentity(FileSystem& fs, const std::string& directory) {
  const Result<Locations> names = ReadLocations(fs, directory);
  if (!names.ok()) {
    return names.status();
  }
  Result<std::string> bytes =
      ReadWhole(fs, JoinPath(directory, names.value().registry), kMaxRegistryBytes);
  if (!bytes.ok()) {
    return bytes.status();
  }
  const std::string_view file = bytes.value();
  for (const std::size_t offset : {std::size_t{0}, kRegistryCopyOffset}) {
    Result<StorageIdentity> identity =
        DecodeIdentity(file.substr(std::min(offset, file.size()), kSectorBytes));
    if (identity.status().sqlstate() != kErrDamaged) {
      return identity;
    }
  }
  return DamagedFile(names.value().registry, "is damaged");
}

Status WriteIdentity(FileSystem& fs, const std::string& directory,
                     const StorageIdentity& identity) {
  const Result<Locations> names = ReadLocations(fs, directory);
  const std::string sector = EncodeIdentity(identity);
  const std::string gap(kRegistryCopyOffset - kSectorBytes, '\0');
  return names.ok() ? WriteAtomically(fs, directory, names.value().registry, sector + gap + sector)
                    : names.status();
}

Status CreateStorage(FileSystem& fs, const std::string& directory, const StorageIdentity& identity,
                     InstanceId instance, const std::optional<ControlState>& begin) {
  Result<StorageIdentity> there = ReadIdentity(fs, directory);
  if (there.ok() || there.status().sqlstate() != kErrFileMissing) {
    return Status::Error(kErrForeignStorage, "\"" + directory + "\" already holds a storage");
  }
  std::string control_path = JoinPath(directory, ControlName(instance));
  Status status = CreateZeroFilled(fs, control_path, 2 * kControlSlotBytes);
  if (status.ok()) {
    status = DoubleWrite::Create(fs, directory, instance);
  }
  if (status.ok()) {
    ControlState control = begin.value_or(ControlState{});
    control.sequence = 1;
    control.storage_id = identity.storage_id;
    control.clean = !begin;
    status = WriteControlSlots(fs, directory, instance, control);
  }
  return status.ok() ? WriteIdentity(fs, directory, identity) : status;
}

Result<RecoveryReport> Recover(FileSystem& fs, const std::string& directory, InstanceId instance,
                               const RecoveryOptions& options) {
  Result<StorageIdentity> identity = ReadIdentity(fs, directory);
  if (!identity.ok()) {
    return identity.status();
  }
  const Status checked = CheckInstanceFiles(fs, directory);
  Result<ControlState> control = checked.ok() ? ReadControl(fs, directory, instance) : checked;
  if (!control.ok()) {
    return control.status();
  }
  if (control.value().storage_id != identity.value().storage_id) {
    return Status::Error(kErrForeignStorage,
                         "the control file in \"" + directory + "\" is of another storage");
  }
  const Result<RepairedFiles> repaired = RepairFilesOfLife(fs, directory, instance);
  if (!repaired.ok()) {
    return repaired.status();
  }
  RecoveryReport report;
  report.repaired = repaired.value();
  report.control = control.value();
  report.clean = report.control.clean;
  if (!report.clean) {
    Status replayed = ReplayThread(fs, directory, instance, options, report);
    if (!replayed.ok()) {
      return replayed;
    }
  }
  Result<Incarnation> next = NextIncarnation(fs, directory, report.control.incarnation);
  if (!next.ok()) {
    return next.status();
  }
  report.control.incarnation = next.value();
  report.control.clean = false;
  return report;
}

}  // namespace pgquorum::fusion
