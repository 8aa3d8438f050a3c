// Transactions of one instance: numbers, outcomes, commit order, snapshots, and what a recovery
// decides.
//
// A commit has two steps, because it must be durable before anybody sees it, and seen by all
// snapshots from one number on:
//   1. decide: the entry says kDeciding (or kPrepared, when PostgreSQL's own commit record
//   decides),
//      and is flushed
//   2. publish: under the commit latch the next commit number is drawn, the entry says kCommitted,
//      and only then the number becomes the one that new snapshots get
// The moment of a backup (storage/backup.h) excludes preparing and publishing: what PostgreSQL has
// committed until then was prepared before, and what was published until then is committed there.
//
// So a snapshot with number S sees exactly the transactions whose entry says kCommitted with at
// most S, and that never changes later. The second step needs no flush: a recovery that finds the
// first publishes.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "base/status.h"
#include "cachefusion/storage/storage.h"
#include "cachefusion/tx/commit_history.h"
#include "cachefusion/tx/serial_writers.h"
#include "cachefusion/tx/transaction_table.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

// One for each process that may use the storage, in shared memory; zero: idle.
struct TxSlot {
  // No transaction of this process that is not finished has a smaller number.
  std::atomic<uint64_t> oldest_transaction;
  // No snapshot of this process sees fewer commits.
  std::atomic<uint64_t> oldest_snapshot;
  // PostgreSQL's id of a serializable transaction from before its commit there to its publication.
  std::atomic<SerialTransaction> serial_commit;
  // It has used rows while PostgreSQL had no snapshot; until EndSnapshots().
  std::atomic<bool> without_snapshot;
  // The id of the last process here that has listened for notifications.
  std::atomic<int32_t> listener;
};

struct Outcome {
  TxState state = TxState::kActive;  // kActive, kCommitted, kAborted
  Scn scn;                           // kCommitted, or kActive if it is deciding (cluster_commit.h)
};

class Transactions {
 public:
  // `slots`: of all processes; `mine`: the index of this one.
  // `serial`: null where nobody is serializable. `history`: null without PostgreSQL.
  Transactions(Storage& storage, InstanceId instance, std::span<TxSlot> slots, std::size_t mine,
               SerialWriters* serial = nullptr, CommitHistory* history = nullptr)
      : storage_(storage),
        instance_(instance),
        table_(storage, instance),
        slots_(slots),
        mine_(mine),
        serial_(serial),
        history_(history) {}

  // The number of a new transaction or subtransaction. Nothing is written.
  TxWord Begin();
  // Before a subtransaction's first change. Others can then wait for `parent` in its place, once
  // it has been merged into that.
  Status NoteParent(TxWord child, TxWord parent);
  // None for a top-level transaction and for an aborted subtransaction.
  Result<TxWord> ParentOf(TxWord word);
  // The latest commit number, protected against Horizon() until EndSnapshots().
  Scn TakeSnapshot();
  // The same for a number that was found by SerialWriters or CommitHistory.
  void TakeSnapshot(Scn number);
  // No snapshot of this process is in use any more.
  void EndSnapshots();

  // Step 1, alone or with PostgreSQL deciding (`external` is its full transaction id, not 0).
  // `children`: the subtransactions that did not abort, ascending. `flush`: false only where the
  // user does not want to wait; then a crash may undo the transaction, all of it.
  Status Decide(TxWord transaction, std::span<const TxWord> children, bool flush);
  // Makes all commits durable that nobody has waited for. For who has seen them and writes
  // elsewhere: a crash must not keep what follows from them without them.
  Status FlushLazyCommits();
  Status Prepare(TxWord transaction, std::span<const TxWord> children, uint64_t external);
  // The same for a transaction that wrote no rows, but segments that PostgreSQL's catalogs name.
  Status PrepareNothing();
  // Step 2. The process's transaction is finished.
  Status Publish(TxWord transaction, SerialPart serial = {}, EndedCount ended = 0);
  // Aborts a transaction or subtransaction, `words` ascending. Not durable, and need not be.
  Status Abort(std::span<const TxWord> words);
  // After Publish or Abort of the top level; also for a transaction that wrote nothing.
  void Finished();

  // Of any word that is neither 0 nor one of this process's own. Never kDeciding, kPrepared or
  // kChild: those are kActive for everybody else, or what their parent is.
  Result<Outcome> Lookup(TxWord word);
  // The same for a snapshot: waits for a transaction that is deciding under a number that it sees.
  Result<Outcome> LookupFor(TxWord word, Scn snapshot);

  // A list of holders (row_holders.h) as one word, for as long as the table exists.
  Result<TxWord> WriteGroup(std::span<const uint64_t> members);
  Result<std::vector<uint64_t>> ReadGroup(TxWord group);

  // Versions that were removed by a commit with at most this number are seen by no snapshot.
  Scn Horizon() const;
  // The same for the snapshots of this instance.
  Scn LocalHorizon() const;
  // Both leave out the slots for which `counts` is false.
  void CountSnapshotsIf(bool (*counts)(std::size_t slot)) { counts_ = counts; }
  // Later snapshots of this instance get a higher number than all earlier ones.
  void AdvanceClock();
  // For the control file: all transactions with smaller numbers have their final entry.
  uint64_t OldestUnresolved() const;
  // No transaction of the instance with a smaller number is running.
  uint64_t OldestRunning(InstanceId instance) const;
  InstanceId instance() const { return instance_; }

  // After a recovery, before anybody else uses the storage: finishes all transactions from
  // `oldest_unresolved` on. `decided(id)`: has PostgreSQL's transaction committed.
  struct Resolution {
    uint64_t committed = 0;
    uint64_t aborted = 0;
    uint64_t by_postgres = 0;  // of both, those that PostgreSQL decided
  };
  Result<Resolution> Resolve(uint64_t oldest_unresolved,
                             const std::function<Result<bool>(uint64_t id)>& decided);
  // The same up to before `end`: for the table of another instance, in the backup of a cluster.
  Result<Resolution> Resolve(uint64_t oldest_unresolved, uint64_t end,
                             const std::function<Result<bool>(uint64_t id)>& decided);

 private:
  friend class ClusterCommit;

  Result<Outcome> ReadOutcome(TxWord word);
  void NoteLazyCommit(RedoAddress end);
  TxSlot& slot() { return slots_[mine_]; }
  Status MarkChildren(TxWord transaction, std::span<const TxWord> children);
  Status SetAndFlush(TxWord transaction, TxEntry entry, bool flush);
  Result<uint64_t> LargestScn(uint64_t begin, uint64_t end);
  Status ResolvePage(uint64_t begin, uint64_t end,
                     const std::function<Result<bool>(uint64_t id)>& decided,
                     Resolution& resolution);

  // An outcome that is final, as Lookup found it. Rows that lie together were often written
  // together.
  struct Known {
    TxWord word;
    Outcome outcome;
  };

  Storage& storage_;
  InstanceId instance_;
  TransactionTable table_;
  std::span<TxSlot> slots_;
  std::size_t mine_;
  std::array<Known, 512> known_;
  SerialWriters* serial_;
  CommitHistory* history_;
  bool (*counts_)(std::size_t slot) = nullptr;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
