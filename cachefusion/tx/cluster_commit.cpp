#include "cachefusion/tx/cluster_commit.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/atomics.h"
#include "cachefusion/bug.h"

#include "base/pure.h"

namespace pgquorum::fusion {

// The low bits name the instance, so no two commits have the same number.
Scn ClusterCommit::DrawScn() {
  std::atomic<uint64_t>& clock = storage_.shared().scn;
  uint64_t now = clock.load();
  uint64_t drawn = 0;
  do {
    drawn = (now / kMaxInstances + 1) * kMaxInstances + transactions_.instance().value() - 1;
  } while (!clock.compare_exchange_weak(now, drawn));
  return Scn(drawn);
}

// Serializable commits are noted in the order of their numbers, and hold the horizon back before
// the clock shows them.
Scn ClusterCommit::DrawSerialScn(SerialPart serial) {
  const LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kExclusive);
  transactions_.serial_->HoldFrom(Scn(storage_.shared().scn.load() + 1));
  const Scn scn = DrawScn();
  transactions_.serial_->Commit(scn, serial.transaction, serial.ended);
  return scn;
}

Status ClusterCommit::Commit(TxWord transaction, std::span<const TxWord> children, bool flush,
                             SerialPart serial) {
  if (Status marked = transactions_.MarkChildren(transaction, children); !marked.ok()) {
    return marked;
  }
  const uint64_t number = transaction.number();
  const Scn early = PGQUORUM_FUSION_BUG(kScnBeforePage) ? DrawScn() : Scn();
  Result<PageGuard> guard = transactions_.table_.Hold(number);
  if (!guard.ok()) {
    return guard.status();
  }
  const Scn scn = early ? early : serial.transaction != 0 ? DrawSerialScn(serial) : DrawScn();
  Mutation mutation(storage_.pages(), number);
  TransactionTable::Change(mutation, guard.value(), number, {TxState::kDeciding, scn.value()});
  const Result<RedoAddress> end = mutation.Commit();
  guard.value().Release();
  if (!end.ok()) {
    return end.status();
  }
  others_.BroadcastClock(scn.value());
  Status status = Status::Ok();
  if (flush) {
    status = storage_.FlushRedo(end.value());
  } else {
    transactions_.NoteLazyCommit(end.value());
  }
  if (status.ok() && !PGQUORUM_FUSION_BUG(kEchoNotAwaited)) {
    status = others_.AwaitEcho(scn.value());
  }
  if (status.ok()) {
    status = transactions_.table_.Write({&number, 1}, {TxState::kCommitted, scn.value()}).status();
  }
  others_.OutcomeChanged();
  return status;
}

Status ClusterCommit::Rewrite(InstanceId dead, uint64_t begin, uint64_t end, const Step& step) {
  TransactionTable table(storage_, dead);
  for (uint64_t number = begin; number < end;) {
    Result<PageGuard> guard = table.Hold(number);
    if (!guard.ok()) {
      return guard.status();
    }
    // All questions before the first change: a change that was begun is committed.
    std::vector<std::pair<uint64_t, TxEntry>> changes;
    const uint64_t page_end = std::min(end, (number / kEntriesPerPage + 1) * kEntriesPerPage);
    for (; number < page_end; ++number) {
      const TxEntry before = TransactionTable::EntryOn(guard.value(), number);
      const Result<TxEntry> after = step(before);
      if (!after.ok()) {
        return after.status();
      }
      if (after.value().bits() != before.bits()) {
        changes.emplace_back(number, after.value());
      }
    }
    if (changes.empty()) {
      continue;
    }
    Mutation mutation(storage_.pages(), 0);
    for (const auto& [changed, entry] : changes) {
      TransactionTable::Change(mutation, guard.value(), changed, entry);
    }
    if (Status committed = mutation.Commit().status(); !committed.ok()) {
      return committed;
    }
  }
  others_.OutcomeChanged();
  return Status::Ok();
}

Result<bool> ClusterCommit::Resolve(InstanceId dead, uint64_t begin, uint64_t end,
                                    const Decided& decided) {
  Status status = Rewrite(dead, begin, end, [&](TxEntry entry) -> Result<TxEntry> {
    if (entry.state == TxState::kPrepared && decided) {
      const Result<bool> committed = decided(entry.value);
      if (!committed.ok()) {
        return committed.status();
      }
      entry = {committed.value() ? TxState::kDeciding : TxState::kAborted, 0};
    }
    if (entry.state == TxState::kDeciding || entry.state == TxState::kCommitted) {
      // A number that is there stays: the commit may have been acknowledged.
      const bool stays = entry.value != 0 && !(PGQUORUM_FUSION_BUG(kResolutionRenumbers) &&
                                               entry.state == TxState::kDeciding);
      entry.value = stays ? entry.value : DrawScn().value();
      RaiseTo(storage_.shared().scn, entry.value);
    }
    return entry.state == TxState::kActive ? TxEntry{TxState::kAborted, 0} : entry;
  });
  const uint64_t echoed = storage_.shared().scn.load();
  if (status.ok()) {
    others_.BroadcastClock(echoed);
    status = storage_.FlushRedo(storage_.redo().end());
  }
  if (status.ok()) {
    status = others_.AwaitEcho(echoed);
  }
  bool all = true;
  if (status.ok()) {
    status = Rewrite(dead, begin, end, [&](TxEntry entry) -> Result<TxEntry> {
      const bool numbered = entry.state == TxState::kDeciding || entry.state == TxState::kCommitted;
      if (entry.state == TxState::kPrepared || (numbered && entry.value > echoed)) {
        all = false;
        return entry;
      }
      return numbered ? TxEntry{TxState::kCommitted, entry.value} : entry;
    });
  }
  if (status.ok() && all) {
    status = storage_.SaveCounters(transactions_.OldestUnresolved());
  }
  return status.ok() ? Result<bool>(all) : status;
}

}  // namespace pgquorum::fusion
