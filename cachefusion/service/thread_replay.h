// Repeats the redo of several threads on a copy of the pages, in bounded memory.
//
// The threads' records have no common order but that of each page's versions. So a thread goes on
// until a record needs a version that another one has yet to make.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/status.h"
#include "cachefusion/service/life_files.h"
#include "cachefusion/storage/redo_log.h"
#include "cachefusion/storage/segment_store.h"

namespace pgquorum::fusion {

struct ThreadSpan {
  Incarnation thread;
  RedoAddress begin;   // a checkpoint from before the pages were copied
  RedoAddress end;     // all ends are of one moment, after that
  bool ended = false;  // its life, at `end`
};

class ThreadReplay {
 public:
  enum class Base : uint8_t {
    kFuzzy,  // pages of any moment within the spans; all threads live throughout
    kCut,    // pages of the moment at which the spans begin
  };

  // No removal of a segment was under way when the copying began, or at the ends.
  ThreadReplay(StorageFiles source, uint64_t storage_id, const std::vector<ThreadSpan>& spans,
               SegmentStore& copy, Base base = Base::kFuzzy);

  // Some milliseconds of work. False: the copy is complete, and durable.
  Result<bool> Step();
  uint64_t replayed_bytes() const;

 private:
  struct Thread {
    ThreadSpan span;
    std::unique_ptr<RedoReader> reader = nullptr;
    const RedoRecord* waiting = nullptr;
    std::map<uint64_t, RedoAddress> removals = {};  // the last of each segment
  };

  void Rewind(Thread& thread);
  // Null at the end of the span.
  static Result<const RedoRecord*> Next(Thread& thread);
  Status Survey(Thread& thread);
  Status DropRemovedSegments();
  Result<char*> Load(PageId id);
  // False: it must wait for another thread.
  Result<bool> Apply(const Thread& thread, const RedoRecord& record);
  // Returns how many records it has repeated.
  Result<int> Advance(Thread& thread);
  Status WritePages();

  StorageFiles source_;
  uint64_t storage_id_;
  SegmentStore& copy_;
  Base base_;
  std::vector<Thread> threads_;
  std::size_t surveyed_ = 0;
  std::map<PageId, std::unique_ptr<PageRoom>> pages_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
