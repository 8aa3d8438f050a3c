// Maps a snapshot of PostgreSQL's to the commit number of the same moment.
//
// PostgreSQL takes a snapshot without telling an extension, and may wait for a lock before fusion
// can number it. So each commit is noted with the count of PostgreSQL's transactions that had
// ended before it, and a snapshot gets the last commit whose count is not above its own. That
// includes every commit published before the snapshot was taken, and none that follows a
// transaction which the snapshot does not see.
//
// One writer (the holder of the commit latch), any number of readers, which take no latch.
#pragma once

#include <atomic>
#include <cstdint>

#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

// How many of PostgreSQL's transaction ids have ended. It grows with every commit there.
using EndedCount = uint64_t;

// In shared memory; zeroed bytes: nothing noted.
struct HistoryMemory {
  static constexpr uint64_t kEntries = 131072;

  // Only the first commit with a new count gets an entry, so both fields ascend.
  struct Entry {
    std::atomic<EndedCount> ended;
    std::atomic<uint64_t> scn;
  };
  std::atomic<uint64_t> count;    // of entries, ever
  std::atomic<uint64_t> horizon;  // the highest that any process has computed
  Entry entries[kEntries];

  // The same for the processes of one database, in the order of first use.
  struct DatabaseHorizon {
    std::atomic<uint32_t> database;
    std::atomic<uint64_t> horizon;
  };
  DatabaseHorizon databases[4096];
};

class CommitHistory {
 public:
  // A lower bound for the counts of all existing snapshots that may not be numbered yet.
  using OldestSnapshot = EndedCount (*)();

  struct Number {
    Scn scn;
    bool forgotten = false;  // the snapshot is older than the history, and `scn` may be too high
  };

  CommitHistory(HistoryMemory& memory, OldestSnapshot oldest) : memory_(memory), oldest_(oldest) {}

  // Under the commit latch, before snapshots can get `scn`.
  void Note(Scn scn, EndedCount ended);

  // `latest`: the last published commit, read before the call.
  Number NumberOf(Scn latest, EndedCount ended) const;
  // No snapshot that has yet to be numbered gets a lower number.
  Scn Bound(Scn latest);
  // A horizon stays valid for ever, whereas bounds may fall. Returns the highest so far.
  Scn Advance(Scn horizon);
  // This process's horizons hold for one database alone. False if there is no room for it: they
  // must then go on to hold for all.
  bool ConfineTo(uint32_t database);

 private:
  const HistoryMemory::Entry& At(uint64_t i) const {
    return memory_.entries[i % HistoryMemory::kEntries];
  }
  Number Search(uint64_t count, Scn latest, EndedCount ended) const;

  HistoryMemory& memory_;
  OldestSnapshot oldest_;
  std::atomic<uint64_t>* horizon_ = &memory_.horizon;
  uint64_t settled_ = 0;  // no snapshot is older than the first so many entries
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
