#include "cachefusion/tx/commit_history.h"

#include <algorithm>

#include "base/atomics.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// Readers leave the oldest entries alone, so the writer may add this many during a search.
constexpr uint64_t kMargin = 1024;
constexpr uint64_t kReadable = HistoryMemory::kEntries - kMargin;

}  // namespace

void CommitHistory::Note(Scn scn, EndedCount ended) {
  const uint64_t count = memory_.count.load();
  if (count > 0 && At(count - 1).ended.load() >= ended) {
    return;
  }
  HistoryMemory::Entry& entry = memory_.entries[count % HistoryMemory::kEntries];
  entry.ended.store(ended);
  entry.scn.store(scn.value());
  memory_.count.store(count + 1);
}

CommitHistory::Number CommitHistory::Search(uint64_t count, Scn latest, EndedCount ended) const {
  if (count == 0 || At(count - 1).ended.load() <= ended) {
    return {latest};
  }
  const uint64_t first = count > kReadable ? count - kReadable : 0;
  uint64_t low = first;
  uint64_t high = count - 1;
  while (low < high) {
    const uint64_t middle = low + (high - low) / 2;
    if (At(middle).ended.load() <= ended) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return {std::min(latest, Scn(At(low).scn.load() - 1)), low == first && first > 0};
}

CommitHistory::Number CommitHistory::NumberOf(Scn latest, EndedCount ended) const {
  for (;;) {
    const uint64_t count = memory_.count.load();
    const Number number = Search(count, latest, ended);
    if (memory_.count.load() - count < kMargin) {
      return number;
    }
  }
}

Scn CommitHistory::Bound(Scn latest) {
  const uint64_t count = memory_.count.load();
  if (count == settled_) {
    return latest;
  }
  const EndedCount last = At(count - 1).ended.load();
  const EndedCount oldest = oldest_();
  if (last <= oldest) {
    settled_ = count;  // snapshots taken from now on have at least this count
    return latest;
  }
  return NumberOf(latest, oldest).scn;
}

Scn CommitHistory::Advance(Scn horizon) {
  RaiseTo(*horizon_, horizon.value());
  return Scn(std::max(horizon_->load(), memory_.horizon.load()));
}

bool CommitHistory::ConfineTo(uint32_t database) {
  for (HistoryMemory::DatabaseHorizon& entry : memory_.databases) {
    uint32_t owner = 0;
    if (entry.database.compare_exchange_strong(owner, database) || owner == database) {
      horizon_ = &entry.horizon;
      return true;
    }
  }
  return false;
}

}  // namespace pgquorum::fusion
