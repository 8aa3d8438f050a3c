#include "cachefusion/service/dead_redo.h"

#include <algorithm>
#include <span>
#include <utility>

#include "base/storage/errors.h"
#include "cachefusion/bug.h"
#include "cachefusion/reconfig/redo_merge.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/tx/word.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr int kRecordsPerStep = 20'000;  // some milliseconds: the service must keep answering

Psn PsnOf(std::string_view page) {
  PageHeader header = {};
  page.copy(reinterpret_cast<char*>(&header), sizeof(header));
  return Psn(header.psn);
}

}  // namespace

void DeadRedo::Clear() {
  scans_.clear();
  changes_ = {};
  last_written_.clear();
}

Status DeadRedo::Open(Scan& scan) {
  Result<std::optional<ControlState>> control =
      ReadControlOfLife(files_, scan.instance, scan.thread);
  if (!control.ok()) {
    return control.status();
  }
  scan.control = control.value();
  if (!scan.control) {
    return Status::Ok();
  }
  const Result<RepairedFiles> repaired =
      RepairFilesOfLife(files_.fs, files_.directory, scan.instance);
  if (!repaired.ok()) {
    return repaired.status();
  }
  repaired_.insert(repaired_.end(), repaired.value().begin(), repaired.value().end());
  Result<std::vector<uint64_t>> removing = storage_.UnfinishedRemovals();
  if (!removing.ok()) {
    return removing.status();
  }
  scan.removing = std::move(removing).value();
  RedoReader& reader =
      scan.reader.emplace(files_.fs, files_.directory, scan.control->storage_id, scan.thread,
                          scan.control->checkpoint, files_.redo_file_bytes, scan.control->known);
  // What the dead instance wrote and named may be in the operating system's memory only.
  const Status synced = reader.SyncFiles();
  return synced.ok() ? files_.fs.SyncDirectory(files_.directory) : synced;
}

Result<bool> DeadRedo::ReadSome(Scan& scan) {
  if (!scan.reader || !scan.control) {
    return false;
  }
  for (int i = 0; i < kRecordsPerStep; ++i) {
    const Result<const RedoRecord*> next = scan.reader->Next();
    if (!next.ok() || next.value() == nullptr) {
      return next.ok() ? Result<bool>(false) : next.status();
    }
    const RedoRecord& record = *next.value();
    scan.control->next_transaction =
        std::max(scan.control->next_transaction, TxWord(record.transaction).number() + 1);
    if (record.type == RedoType::kRemoveSegment && !PGQUORUM_FUSION_BUG(kRemovedRedoReplayed)) {
      std::erase_if(scan.changes, [&](const auto& e) { return e.first.segment == record.segment; });
    }
    for (const RedoPage& page : std::span(record.page.data(), record.pages)) {
      if (std::count(scan.removing.begin(), scan.removing.end(), page.id.segment) == 0) {
        scan.changes[page.id].push_back(
            {page.psn_before, page.psn_before + 1, std::string(page.delta)});
      }
    }
  }
  return true;
}

// Nothing is repaired in place here: a survivor may own the page by now, and be writing it.
Result<DeadRedo::Scanned> DeadRedo::Finish(Scan& scan) {
  if (!scan.control) {
    return Scanned{scan.thread, {}};
  }
  MarkCollector marks;
  DoubleWrite area(files_.fs, JoinPath(files_.directory, DoubleWriteName(scan.instance)));
  Status status = area.VisitImages([&](const std::vector<PageImage>& images) {
    for (const PageImage& image : images) {
      const std::string_view bytes(image.page, kPageBytes);
      if (std::count(scan.removing.begin(), scan.removing.end(), image.id.segment) == 0) {
        std::string& kept = last_written_[image.id];
        kept = PsnOf(bytes) >= PsnOf(kept) ? bytes : kept;
        marks.Add(image.id, Psn());
      }
    }
    return Status::Ok();
  });
  if (status.ok()) {
    ++scan.control->sequence;
    status = WriteControlSlots(files_.fs, files_.directory, scan.instance, *scan.control);
  }
  if (!status.ok()) {
    return status;
  }
  for (auto& [page, changes] : scan.changes) {
    marks.Add(page, changes.back().psn_after);
    std::move(changes.begin(), changes.end(), std::back_inserter(changes_[page]));
  }
  return Scanned{scan.thread, marks.Marks()};
}

Result<std::optional<DeadRedo::Scanned>> DeadRedo::ContinueScan() {
  Scan& scan = scans_.front();
  const Status opened = scan.reader ? Status::Ok() : Open(scan);
  const Result<bool> more = opened.ok() ? ReadSome(scan) : opened;
  if (more.ok() && more.value()) {
    return std::optional<Scanned>();
  }
  Result<Scanned> scanned = more.ok() ? Finish(scan) : more.status();
  if (!scanned.ok()) {
    BeginScan(scan.instance, scan.thread);
  }
  scans_.pop_front();
  return scanned.ok() ? Result<std::optional<Scanned>>(std::move(scanned).value())
                      : scanned.status();
}

bool DeadRedo::IsBeingRemoved(uint64_t segment) {
  const Result<bool> removing = storage_.IsBeingRemoved(segment);
  return removing.ok() && removing.value();
}

Result<DeadRedo::Replayed> DeadRedo::Replay(PageId page,
                                            const std::vector<std::string_view>& bases) {
  PageRoom room;
  storage_.pages().NoticeRemovals();
  const Result<PageCheck> check = storage_.segments().Read(page, room.bytes);
  if (!check.ok()) {
    return check.status();
  }
  const auto image = last_written_.find(page);
  if (check.value() == PageCheck::kDamaged ||
      (PGQUORUM_FUSION_BUG(kStaleImageRestored) && image != last_written_.end())) {
    if (image == last_written_.end()) {
      return UnrecoverablePage(DamagedPage(page));
    }
    image->second.copy(room.bytes, kPageBytes);
  }
  PageHeader& header = HeaderOf(room.bytes);
  const Psn on_disk(image == last_written_.end() ? header.psn : 0);
  for (const std::string_view base : bases) {
    if (PsnOf(base).value() > header.psn) {
      base.copy(room.bytes, kPageBytes);
    }
  }
  const auto reach = [&](Psn psn) { SetPageVersion(header, page, psn.value()); };
  Status applied = Status::Ok();
  Result<Psn> reached = ReplayPage(Psn(header.psn), changes_[page], [&](const Change& change) {
    applied = applied.ok() ? ApplyDelta(room.bytes, change.delta) : applied;
    reach(change.psn_after);
  });
  // A removal can begin behind the scan, among members that are still in the last epoch. They have
  // dropped their versions of the page, and nobody reads it again.
  if (!reached.ok() && IsBeingRemoved(page.segment)) {
    reached = std::ranges::max(changes_[page], {}, &Change::psn_after).psn_after;
    reach(reached.value());
  }
  if (!reached.ok() || !applied.ok()) {
    return reached.ok() ? applied
                        : Status::Error(kErrRedoGap, LostPage(page).message())
                              .WithDetail(reached.status().detail())
                              .WithHint(kRestoreHint);
  }
  return Replayed{std::string(room.bytes, kPageBytes), reached.value(), on_disk};
}

}  // namespace pgquorum::fusion
