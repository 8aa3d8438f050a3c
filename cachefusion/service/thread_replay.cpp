#include "cachefusion/service/thread_replay.h"

#include <algorithm>
#include <span>
#include <string>

#include "base/storage/errors.h"
#include "cachefusion/page/page_change.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr int kRecordsSurveyedAtOnce = 20'000;
constexpr int kRecordsRepeatedAtOnce = 200;
constexpr std::size_t kPagesInMemory = 8192;

}  // namespace

ThreadReplay::ThreadReplay(StorageFiles source, uint64_t storage_id,
                           const std::vector<ThreadSpan>& spans, SegmentStore& copy, Base base)
    : source_(std::move(source)), storage_id_(storage_id), copy_(copy), base_(base) {
  for (const ThreadSpan& span : spans) {
    Rewind(threads_.emplace_back(Thread{span}));
  }
}

void ThreadReplay::Rewind(Thread& thread) {
  thread.reader =
      std::make_unique<RedoReader>(source_.fs, source_.directory, storage_id_, thread.span.thread,
                                   thread.span.begin, source_.redo_file_bytes);
}

Result<const RedoRecord*> ThreadReplay::Next(Thread& thread) {
  if (thread.reader->position() >= thread.span.end) {
    return nullptr;
  }
  Result<const RedoRecord*> next = thread.reader->Next();
  if (next.ok() && next.value() == nullptr) {
    return Status::Error(kErrDamaged, "redo of the fusion storage is missing or does not verify")
        .WithDetail("Byte " + std::to_string(thread.reader->position().value()) + " of thread " +
                    std::to_string(thread.span.thread.value()) + ".");
  }
  return next;
}

Status ThreadReplay::Survey(Thread& thread) {
  for (int i = 0; i < kRecordsSurveyedAtOnce; ++i) {
    const Result<const RedoRecord*> next = Next(thread);
    if (!next.ok()) {
      return next.status();
    }
    if (next.value() == nullptr) {
      Rewind(thread);
      return ++surveyed_ == threads_.size() ? DropRemovedSegments() : Status::Ok();
    }
    if (next.value()->type == RedoType::kRemoveSegment) {
      thread.removals[next.value()->segment] = next.value()->address;
    }
  }
  return Status::Ok();
}

// With a fuzzy base, a removal that some thread lacks had ended before the copying. After any
// other, the copied files may be the old ones, and the redo has all that the segment has become
// since.
Status ThreadReplay::DropRemovedSegments() {
  std::map<uint64_t, std::size_t> witnesses;
  for (const Thread& thread : threads_) {
    for (const auto& [segment, address] : thread.removals) {
      ++witnesses[segment];
    }
  }
  Status status;
  for (const auto& [segment, count] : witnesses) {
    status = status.ok() && (base_ == Base::kCut || count == threads_.size())
                 ? copy_.Remove(segment)
                 : status;
    for (Thread& thread : threads_) {
      if (thread.span.ended) {
        thread.removals.try_emplace(segment, thread.span.end);  // it had ended before
      }
    }
  }
  return status;
}

Result<char*> ThreadReplay::Load(PageId id) {
  if (const auto found = pages_.find(id); found != pages_.end()) {
    return found->second->bytes;
  }
  auto page = std::make_unique<PageRoom>();
  const Result<PageCheck> check = copy_.Read(id, page->bytes);
  if (!check.ok() || check.value() == PageCheck::kDamaged) {
    return check.ok() ? Status::Error(kErrDamaged, "a page of the backup does not verify")
                      : check.status();
  }
  return pages_.emplace(id, std::move(page)).first->second->bytes;
}

Result<bool> ThreadReplay::Apply(const Thread& thread, const RedoRecord& record) {
  std::vector<std::pair<const RedoPage*, char*>> due;
  for (const RedoPage& change : std::span(record.page.data(), record.pages)) {
    const auto removal = thread.removals.find(change.id.segment);
    if (removal != thread.removals.end() && record.address < removal->second) {
      continue;
    }
    const Result<char*> page = Load(change.id);
    if (!page.ok() || HeaderOf(page.value()).psn < change.psn_before.value()) {
      return page.ok() ? Result<bool>(false) : page.status();
    }
    if (HeaderOf(page.value()).psn == change.psn_before.value()) {
      due.emplace_back(&change, page.value());
    }
  }
  for (const auto& [change, page] : due) {
    if (Status applied = ApplyDelta(page, change->delta); !applied.ok()) {
      return applied;
    }
    PageHeader& header = HeaderOf(page);
    SetPageVersion(header, change->id, header.psn + 1);
  }
  return true;
}

Result<int> ThreadReplay::Advance(Thread& thread) {
  for (int done = 0; done < kRecordsRepeatedAtOnce; ++done) {
    const Result<const RedoRecord*> next =
        thread.waiting != nullptr ? Result<const RedoRecord*>(thread.waiting) : Next(thread);
    if (!next.ok() || next.value() == nullptr) {
      return next.ok() ? Result<int>(done) : next.status();
    }
    const Result<bool> applied = Apply(thread, *next.value());
    if (!applied.ok() || !applied.value()) {
      thread.waiting = next.value();
      return applied.ok() ? Result<int>(done) : applied.status();
    }
    thread.waiting = nullptr;
  }
  return kRecordsRepeatedAtOnce;
}

Status ThreadReplay::WritePages() {
  for (const auto& [id, page] : std::exchange(pages_, {})) {
    if (HeaderOf(page->bytes).version == 0) {
      continue;  // a record has only waited for it
    }
    SealPage(page->bytes);
    if (Status written = copy_.Write(id, page->bytes); !written.ok()) {
      return written;
    }
  }
  return copy_.SyncWrites();
}

Result<bool> ThreadReplay::Step() {
  if (surveyed_ < threads_.size()) {
    const Status surveyed = Survey(threads_[surveyed_]);
    return surveyed.ok() ? Result<bool>(true) : surveyed;
  }
  bool advanced = false;
  bool waiting = false;
  for (Thread& thread : threads_) {
    const Result<int> done = Advance(thread);
    if (!done.ok()) {
      return done.status();
    }
    advanced = advanced || done.value() > 0;
    waiting = waiting || thread.waiting != nullptr;
  }
  if (!advanced && waiting) {
    return Status::Error(kErrDamaged, "redo of a page begins after what its file holds");
  }
  const Status written = !advanced || pages_.size() >= kPagesInMemory ? WritePages() : Status::Ok();
  return written.ok() ? Result<bool>(advanced) : written;
}

uint64_t ThreadReplay::replayed_bytes() const {
  uint64_t bytes = 0;
  for (const Thread& thread : threads_) {
    bytes += thread.reader->position() - thread.span.begin;
  }
  return surveyed_ == threads_.size() ? bytes : 0;
}

}  // namespace pgquorum::fusion
