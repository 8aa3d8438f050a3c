// Serializable transactions of PostgreSQL's that write fusion tables: which of its transaction ids
// stands behind a word or a commit number, and which commit number is the same moment as one of its
// snapshots.
//
// PostgreSQL's own detection of dangerous read-write dependencies works on its transaction ids and
// its snapshots. It stays right for fusion tables if a reader can tell it whose change he does not
// see, and if he misses exactly those transactions that are not over for his PostgreSQL snapshot.
// His commit number is drawn later than that snapshot, and transactions commit in between. So the
// last commits are kept here, in the order of their numbers, with the highest transaction id that
// had ended in PostgreSQL then, which a snapshot carries too (its xmax follows it): who comes with
// a snapshot goes back to the number before the first commit that the snapshot does not know. The
// versions that he then needs are still there, since Held() keeps the horizon back until no
// snapshot of PostgreSQL's can be that old any more.
//
// What is noted is bounded. Who would need what has been forgotten gets a serialization failure
// (40001) and may try again; nobody gets a wrong answer.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <optional>

#include "base/status.h"
#include "cachefusion/storage/latches.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

// In shared memory; zeroed bytes: nothing noted.
struct SerialMemory {
  static constexpr uint64_t kWords = 65536;
  static constexpr uint64_t kCommits = 131072;

  struct Word {
    std::atomic<uint64_t> number;
    std::atomic<uint32_t> transaction;
  };
  struct Commit {  // the commit latch
    uint64_t scn;
    uint32_t transaction;
    uint32_t ended;
  };
  std::atomic<uint64_t> count;     // of commits noted, ever
  std::atomic<uint64_t> released;  // of them, those that every snapshot knows
  std::atomic<uint64_t> held;      // number of the first that is not released; 0: none
  Word words[kWords];
  Commit commits[kCommits];
};

// A transaction id of PostgreSQL's; 0: none that is serializable.
using SerialTransaction = uint32_t;
// The highest transaction id of PostgreSQL's that has ended: it only grows, and wraps.
using HighestEnded = uint32_t;

// PostgreSQL's part of a commit, which is over.
struct SerialPart {
  SerialTransaction transaction = 0;
  HighestEnded ended = 0;
};

class SerialWriters {
 public:
  SerialWriters(SerialMemory& memory, Latches& latches) : memory_(memory), latches_(latches) {}

  // Before the first change under `word`, which is a transaction's or a subtransaction's.
  void Begin(TxWord word, SerialTransaction transaction);
  // Under the commit latch, before anybody sees the commit. `ended` is read after PostgreSQL's part
  // of the commit.
  void Commit(Scn scn, SerialTransaction transaction, HighestEnded ended);
  // Under the commit latch, before a commit with at least this number.
  void HoldFrom(Scn scn);

  // Who stands behind a word that has not ended, or a commit. Nothing: that has been forgotten.
  std::optional<SerialTransaction> BehindWord(TxWord word) const;
  std::optional<SerialTransaction> BehindCommit(Scn scn) const;

  // The commit number of a snapshot of PostgreSQL's that was taken when `ended` was the highest
  // transaction that had; `latest`: the number that is seen now. `open(id)`: was the transaction
  // not over then? All that were have been published. kErrSerialization: there is none. Where
  // several numbers show the same serializable commits, the one nearest to `preferred`.
  template <typename F>
  Result<Scn> NumberOf(const std::atomic<uint64_t>& latest, HighestEnded ended, F open,
                       Scn preferred = Scn(UINT64_MAX)) const;

  // No snapshot may be given up that sees fewer commits; 0: no bound.
  uint64_t Held() const { return memory_.held.load(); }
  // `known(id)`: does every snapshot of PostgreSQL's, now and later, know that it is over?
  template <typename F>
  void Release(F known);

 private:
  static constexpr uint64_t kNumberMask = SerialMemory::kWords - 1;

  const SerialMemory::Commit& At(uint64_t i) const {
    return memory_.commits[i % SerialMemory::kCommits];
  }
  // The oldest that is still there.
  uint64_t First() const {
    uint64_t count = memory_.count.load();
    return count > SerialMemory::kCommits ? count - SerialMemory::kCommits : 0;
  }

  SerialMemory& memory_;
  Latches& latches_;
};

inline constexpr std::string_view kErrSerialization = "40001";

template <typename F>
Result<Scn> SerialWriters::NumberOf(const std::atomic<uint64_t>& latest, HighestEnded ended, F open,
                                    Scn preferred) const {
  LatchHold hold(latches_, kCommitLatch, LatchMode::kShared);
  uint64_t number = latest.load();
  uint64_t seen = 0;  // the latest commit that the snapshot knows
  uint64_t i = memory_.count.load();
  for (; i > First(); --i) {
    const SerialMemory::Commit& commit = At(i - 1);
    if (static_cast<int32_t>(commit.ended - ended) < 0) {
      break;  // over before the snapshot was taken, as all before it
    }
    if (open(commit.transaction)) {
      number = commit.scn - 1;
    } else if (seen == 0) {
      seen = commit.scn;
    }
  }
  bool forgotten = i == First() && i > 0;
  if (forgotten || seen > number) {
    return Status::Error(kErrSerialization, "could not serialize access due to concurrent commits")
        .WithHint("The transaction might succeed if retried.");
  }
  return Scn(std::clamp(preferred.value(), seen, number));
}

template <typename F>
void SerialWriters::Release(F known) {
  if (memory_.held.load() == 0) {
    return;
  }
  LatchHold hold(latches_, kCommitLatch, LatchMode::kExclusive);
  uint64_t count = memory_.count.load();
  uint64_t released = std::max(memory_.released.load(), First());
  while (released < count && known(At(released).transaction)) {
    ++released;
  }
  memory_.released.store(released);
  memory_.held.store(released < count ? At(released).scn : 0);
}

}  // namespace pgquorum::fusion

#include "base/pure.h"
