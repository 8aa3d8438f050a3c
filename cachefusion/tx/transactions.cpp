#include "cachefusion/tx/transactions.h"

#include <algorithm>

#include "base/atomics.h"
#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/bug.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

std::vector<uint64_t> NumbersOf(std::span<const TxWord> words) {
  std::vector<uint64_t> numbers;
  for (TxWord word : words) {
    numbers.push_back(word.number());
  }
  PGQUORUM_CHECK(std::is_sorted(numbers.begin(), numbers.end()));
  return numbers;
}

}  // namespace

TxWord Transactions::Begin() {
  StorageShared& shared = storage_.shared();
  if (slot().oldest_transaction.load() == 0) {
    // A bound before the number, so that no checkpoint overlooks it: see OldestUnresolved().
    slot().oldest_transaction.store(shared.next_transaction.load());
  }
  return TxWord::Of(instance_, shared.next_transaction.fetch_add(1));
}

Status Transactions::NoteParent(TxWord child, TxWord parent) {
  // Not kChild: a reader that went on to the parent could miss the child's abort.
  uint64_t number = child.number();
  return table_.Write({&number, 1}, {TxState::kActive, parent.number()}).status();
}

Result<TxWord> Transactions::ParentOf(TxWord word) {
  Result<TxEntry> entry = TransactionTable(storage_, word.instance()).Read(word.number());
  if (!entry.ok()) {
    return entry.status();
  }
  const TxState state = entry.value().state;
  const uint64_t parent = entry.value().value;
  bool nested = (state == TxState::kActive || state == TxState::kChild) && parent != 0;
  return nested && parent < word.number() ? TxWord::Of(word.instance(), parent) : TxWord();
}

Scn Transactions::TakeSnapshot() {
  StorageShared& shared = storage_.shared();
  if (slot().oldest_snapshot.load() == 0) {
    // A bound first and the number afterwards: a Horizon() that did not see the bound was computed
    // from a number that is at most the one read now.
    slot().oldest_snapshot.store(shared.scn.load());
  }
  return Scn(shared.scn.load());
}

void Transactions::TakeSnapshot(Scn number) {
  uint64_t bound = slot().oldest_snapshot.load();
  if (bound == 0 || number.value() < bound) {
    slot().oldest_snapshot.store(number.value());
  }
}

void Transactions::EndSnapshots() {
  slot().oldest_snapshot.store(0);
  slot().without_snapshot.store(false, std::memory_order_release);
}

void Transactions::AdvanceClock() {
  const LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kExclusive);
  storage_.shared().scn.fetch_add(1);
}

void Transactions::Finished() {
  slot().oldest_transaction.store(0);
}

Scn Transactions::Horizon() const {
  const Interconnect* others = storage_.interconnect();
  return others == nullptr ? LocalHorizon() : std::min(LocalHorizon(), Scn(others->Horizon()));
}

Scn Transactions::LocalHorizon() const {
  uint64_t horizon = storage_.shared().scn.load();
  if (history_ != nullptr) {
    // Before the slots: a snapshot that this misses has been numbered, and is in its slot.
    horizon = history_->Bound(Scn(horizon)).value();
  }
  for (std::size_t i = 0; i < slots_.size(); ++i) {
    uint64_t snapshot = slots_[i].oldest_snapshot.load();
    if (snapshot != 0 && snapshot < horizon && (counts_ == nullptr || counts_(i))) {
      horizon = snapshot;
    }
  }
  // After the latest number was read: a commit that it counts is held from before.
  uint64_t held = serial_ == nullptr ? 0 : serial_->Held();
  Scn found(held == 0 ? horizon : std::min(horizon, held - 1));
  return history_ == nullptr ? found : history_->Advance(found);
}

uint64_t Transactions::OldestUnresolved() const {
  uint64_t oldest = storage_.shared().next_transaction.load();
  for (const TxSlot& slot : slots_) {
    uint64_t transaction = slot.oldest_transaction.load();
    if (transaction != 0) {
      oldest = std::min(oldest, transaction);
    }
  }
  return oldest;
}

uint64_t Transactions::OldestRunning(InstanceId instance) const {
  const Interconnect* others = storage_.interconnect();
  if (instance == instance_) {
    return OldestUnresolved();
  }
  return others == nullptr ? UINT64_MAX : others->OldestTransaction(instance);
}

void Transactions::NoteLazyCommit(RedoAddress end) {
  RaiseTo(storage_.shared().lazy_commits, end.value());
}

Status Transactions::MarkChildren(TxWord transaction, std::span<const TxWord> children) {
  if (children.empty()) {
    return Status::Ok();
  }
  return table_.Write(NumbersOf(children), {TxState::kChild, transaction.number()}).status();
}

Status Transactions::SetAndFlush(TxWord transaction, TxEntry entry, bool flush) {
  uint64_t number = transaction.number();
  Result<RedoAddress> end = table_.Write({&number, 1}, entry);
  if (!end.ok()) {
    return end.status();
  }
  if (!flush) {
    NoteLazyCommit(end.value());
    return Status::Ok();
  }
  return storage_.FlushRedo(end.value());
}

Status Transactions::Decide(TxWord transaction, std::span<const TxWord> children, bool flush) {
  Status marked = MarkChildren(transaction, children);
  return marked.ok() ? SetAndFlush(transaction, {TxState::kDeciding, 0}, flush) : marked;
}

Status Transactions::FlushLazyCommits() {
  return storage_.FlushRedo(RedoAddress(storage_.shared().lazy_commits.load()));
}

Status Transactions::Prepare(TxWord transaction, std::span<const TxWord> children,
                             uint64_t external) {
  PGQUORUM_CHECK(external != 0);
  Status marked = MarkChildren(transaction, children);
  if (!marked.ok()) {
    return marked;
  }
  Result<PageGuard> guard = table_.Hold(transaction.number());
  if (!guard.ok()) {
    return guard.status();
  }
  Result<RedoAddress> end = RedoAddress();
  {
    LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kShared);
    Mutation mutation(storage_.pages(), transaction.number());
    TransactionTable::Change(mutation, guard.value(), transaction.number(),
                             {TxState::kPrepared, external});
    end = mutation.Commit();
  }
  guard.value().Release();
  // Always flushed: PostgreSQL's record may become durable at any moment from here on.
  return end.ok() ? storage_.FlushRedo(end.value()) : end.status();
}

Status Transactions::PrepareNothing() {
  { LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kShared); }
  return storage_.FlushRedo(storage_.redo().end());
}

Status Transactions::Publish(TxWord transaction, SerialPart serial, EndedCount ended) {
  Result<PageGuard> guard = table_.Hold(transaction.number());
  if (!guard.ok()) {
    return guard.status();
  }
  LatchHold hold(storage_.latches(), kCommitLatch, LatchMode::kExclusive);
  uint64_t scn = storage_.shared().scn.load() + 1;
  Mutation mutation(storage_.pages(), transaction.bits());
  TransactionTable::Change(mutation, guard.value(), transaction.number(),
                           {TxState::kCommitted, scn});
  Result<RedoAddress> end = mutation.Commit();
  if (end.ok()) {
    if (serial.transaction != 0) {
      serial_->Commit(Scn(scn), serial.transaction, serial.ended);
    }
    if (history_ != nullptr) {
      history_->Note(Scn(scn), ended);
    }
    storage_.shared().scn.store(scn);
  }
  return end.status();
}

Status Transactions::Abort(std::span<const TxWord> words) {
  return words.empty() ? Status::Ok()
                       : table_.Write(NumbersOf(words), {TxState::kAborted, 0}).status();
}

Result<TxWord> Transactions::WriteGroup(std::span<const uint64_t> members) {
  if (members.size() > kLongestList) {
    return Status::Error("54000", "too many transactions hold a row of a fusion table");
  }
  // Its writer has a transaction of his own, with a smaller number: see OldestUnresolved().
  uint64_t first = storage_.shared().next_transaction.fetch_add(members.size() + 1);
  Status written = table_.WriteList(first, members);
  return written.ok() ? Result<TxWord>(TxWord::Group(instance_, first)) : written;
}

Result<std::vector<uint64_t>> Transactions::ReadGroup(TxWord group) {
  return TransactionTable(storage_, group.instance()).ReadList(group.number());
}

Result<Outcome> Transactions::Lookup(TxWord word) {
  if (word.stamped()) {
    return word.never() ? Outcome{TxState::kAborted, Scn()}
                        : Outcome{TxState::kCommitted, word.scn()};
  }
  PGQUORUM_CHECK(!word.none() && !word.group());
  Known& known = known_[word.number() % known_.size()];
  if (known.word == word) {
    return known.outcome;
  }
  Result<Outcome> outcome = ReadOutcome(word);
  if (outcome.ok() && outcome.value().state == TxState::kActive && word.instance() != instance_ &&
      storage_.interconnect() == nullptr) {
    return Status::Error(kErrStorageClosed, "a row was written by an instance that is not known");
  }
  if (outcome.ok() && outcome.value().state != TxState::kActive) {
    known = {word, outcome.value()};
  }
  return outcome;
}

Result<Outcome> Transactions::LookupFor(TxWord word, Scn snapshot) {
  Result<Outcome> outcome = Lookup(word);
  auto undecided = [&] {
    return outcome.ok() && outcome.value().state == TxState::kActive && outcome.value().scn &&
           outcome.value().scn <= snapshot;
  };
  if (!undecided() || PGQUORUM_FUSION_BUG(kDecidingNotAwaited)) {
    return outcome;
  }
  Status waited = storage_.interconnect()->AwaitOutcome([&] {
    outcome = Lookup(word);
    return !undecided();
  });
  return waited.ok() ? outcome : waited;
}

Result<Outcome> Transactions::ReadOutcome(TxWord word) {
  TransactionTable table(storage_, word.instance());
  for (uint64_t number = word.number();;) {
    Result<TxEntry> entry = table.Read(number);
    if (!entry.ok()) {
      return entry.status();
    }
    switch (entry.value().state) {
      case TxState::kCommitted:
        return Outcome{TxState::kCommitted, Scn(entry.value().value)};
      case TxState::kAborted:
        return Outcome{TxState::kAborted, Scn()};
      case TxState::kDeciding:
        return Outcome{TxState::kActive, Scn(entry.value().value)};
      case TxState::kChild:
        if (entry.value().value >= number) {
          return Status::Error(kErrDamaged, "transaction table names a parent after its child");
        }
        number = entry.value().value;
        break;
      default: {
        const Status lost = entry.value().unwritten
                                ? table.CheckUnwritten(number, OldestRunning(word.instance()))
                                : Status::Ok();
        return lost.ok() ? Result<Outcome>(Outcome{}) : lost;
      }
    }
  }
}

Result<uint64_t> Transactions::LargestScn(uint64_t begin, uint64_t end) {
  uint64_t largest = storage_.shared().scn.load();
  for (uint64_t number = begin; number < end; ++number) {
    Result<TxEntry> entry = table_.Read(number);
    if (!entry.ok()) {
      return entry.status();
    }
    if (entry.value().state == TxState::kCommitted) {
      largest = std::max(largest, entry.value().value);
    }
  }
  return largest;
}

Status Transactions::ResolvePage(uint64_t begin, uint64_t end,
                                 const std::function<Result<bool>(uint64_t id)>& decided,
                                 Resolution& resolution) {
  Result<PageGuard> guard = table_.Hold(begin);
  if (!guard.ok()) {
    return guard.status();
  }
  // All questions before the first change: a change that was begun is committed.
  std::vector<std::pair<uint64_t, TxEntry>> changes;
  uint64_t scn = storage_.shared().scn.load();
  for (uint64_t number = begin; number < end; ++number) {
    TxEntry entry = TransactionTable::EntryOn(guard.value(), number);
    bool committed = entry.state == TxState::kDeciding;
    if (entry.state == TxState::kPrepared) {
      Result<bool> answer = decided(entry.value);
      if (!answer.ok()) {
        return answer.status();
      }
      committed = answer.value();
      ++resolution.by_postgres;
    } else if (entry.state != TxState::kActive && !committed) {
      continue;
    }
    ++(committed ? resolution.committed : resolution.aborted);
    changes.emplace_back(
        number, committed ? TxEntry{TxState::kCommitted, ++scn} : TxEntry{TxState::kAborted, 0});
  }
  if (changes.empty()) {
    return Status::Ok();
  }
  Mutation mutation(storage_.pages(), 0);
  for (const auto& [number, entry] : changes) {
    TransactionTable::Change(mutation, guard.value(), number, entry);
  }
  Status status = mutation.Commit().status();
  if (status.ok()) {
    storage_.shared().scn.store(scn);
  }
  return status;
}

Result<Transactions::Resolution> Transactions::Resolve(
    uint64_t oldest_unresolved, const std::function<Result<bool>(uint64_t id)>& decided) {
  return Resolve(oldest_unresolved, storage_.shared().next_transaction.load(), decided);
}

Result<Transactions::Resolution> Transactions::Resolve(
    uint64_t oldest_unresolved, uint64_t end,
    const std::function<Result<bool>(uint64_t id)>& decided) {
  // New commit numbers must lie above all that are on the disk, which the control file may not
  // know.
  Result<uint64_t> largest = LargestScn(oldest_unresolved, end);
  if (!largest.ok()) {
    return largest.status();
  }
  storage_.shared().scn.store(largest.value());
  Resolution resolution;
  for (uint64_t begin = oldest_unresolved; begin < end;) {
    uint64_t page_end = std::min<uint64_t>(end, (begin / kEntriesPerPage + 1) * kEntriesPerPage);
    Status resolved = ResolvePage(begin, page_end, decided, resolution);
    if (!resolved.ok()) {
      return resolved;
    }
    begin = page_end;
  }
  // PostgreSQL forgets old transactions: what it decided must not be asked for again.
  Status flushed = storage_.FlushRedo(storage_.redo().end());
  return flushed.ok() ? Result<Resolution>(resolution) : flushed;
}

}  // namespace pgquorum::fusion
