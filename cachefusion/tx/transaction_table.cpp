#include "cachefusion/tx/transaction_table.h"

#include <cstring>

#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

static_assert(kPageHeaderBytes + kEntriesPerPage * sizeof(uint64_t) <= kPageBytes);

std::size_t OffsetOf(uint64_t number) {
  return kPageHeaderBytes + number % kEntriesPerPage * sizeof(uint64_t);
}

uint32_t BlockOf(uint64_t number) {
  return static_cast<uint32_t>(number / kEntriesPerPage);
}

}  // namespace

TxEntry TransactionTable::EntryOn(const PageGuard& guard, uint64_t number) {
  uint64_t bits;
  std::memcpy(&bits, guard.page() + OffsetOf(number), sizeof(bits));
  return TxEntry::Of(bits);
}

Result<TxEntry> TransactionTable::Read(uint64_t number) {
  Result<PageGuard> guard =
      storage_.pages().Fetch({segment(), BlockOf(number)}, LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  TxEntry entry = EntryOn(guard.value(), number);
  entry.unwritten = !guard.value().formatted();
  return entry;
}

Status TransactionTable::CheckUnwritten(uint64_t number, uint64_t oldest_running) {
  if (number >= oldest_running) {
    return Status::Ok();
  }
  const Result<uint32_t> gone = storage_.TruncatedTransactionPages(instance_);
  if (!gone.ok() || BlockOf(number) < gone.value()) {
    return gone.ok()
               ? Status::Error(kErrDamaged, "a row names a truncated part of the transaction table")
               : gone.status();
  }
  // The last transactions of a dead instance may not have been resolved yet.
  const Result<uint64_t> ended = oldest_running != UINT64_MAX
                                     ? Result<uint64_t>(oldest_running)
                                     : storage_.SavedOldestUnresolved(instance_);
  if (!ended.ok() || number >= ended.value()) {
    return ended.status();
  }
  // It may have ended since the caller looked.
  const Result<TxEntry> entry = Read(number);
  return entry.ok() && entry.value().unwritten ? LostPage({segment(), BlockOf(number)})
                                               : entry.status();
}

Result<PageGuard> TransactionTable::Hold(uint64_t number) {
  return storage_.pages().Fetch({segment(), BlockOf(number)}, LatchMode::kExclusive);
}

void TransactionTable::Change(Mutation& mutation, PageGuard& guard, uint64_t number,
                              TxEntry entry) {
  PageChange& change = mutation.Change(guard);
  if (change.header().kind != PageKind::kTransactions) {
    change.Format(PageKind::kTransactions);
  }
  change.Put(OffsetOf(number), entry.bits());
}

Result<RedoAddress> TransactionTable::Write(std::span<const uint64_t> numbers, TxEntry entry) {
  RedoAddress end;
  for (std::size_t i = 0; i < numbers.size();) {
    Result<PageGuard> guard = Hold(numbers[i]);
    if (!guard.ok()) {
      return guard.status();
    }
    Mutation mutation(storage_.pages(), numbers[i]);
    for (uint32_t block = BlockOf(numbers[i]); i < numbers.size() && BlockOf(numbers[i]) == block;
         ++i) {
      Change(mutation, guard.value(), numbers[i], entry);
    }
    Result<RedoAddress> committed = mutation.Commit();
    if (!committed.ok()) {
      return committed;
    }
    end = committed.value();
  }
  return end;
}

Status TransactionTable::WriteList(uint64_t first, std::span<const uint64_t> values) {
  for (std::size_t i = 0; i <= values.size();) {
    Result<PageGuard> guard = Hold(first + i);
    if (!guard.ok()) {
      return guard.status();
    }
    uint32_t block = BlockOf(first + i);
    std::size_t end = i;
    while (end <= values.size() && BlockOf(first + end) == block) {
      ++end;
    }
    // A recovery continues behind the highest number that a record bears.
    Mutation mutation(storage_.pages(), first + end - 1);
    for (; i < end; ++i) {
      Change(mutation, guard.value(), first + i,
             {TxState::kListed, i == 0 ? values.size() : values[i - 1]});
    }
    Status status = mutation.Commit().status();
    if (!status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

Result<std::vector<uint64_t>> TransactionTable::ReadList(uint64_t first) {
  std::vector<uint64_t> values;
  uint64_t left = 1;  // the first entry, which says how many follow
  for (uint64_t number = first; left > 0;) {
    uint32_t block = BlockOf(number);
    Result<PageGuard> guard = storage_.pages().Fetch({segment(), block}, LatchMode::kShared);
    if (!guard.ok()) {
      return guard.status();
    }
    for (; left > 0 && BlockOf(number) == block; ++number, --left) {
      TxEntry entry = EntryOn(guard.value(), number);
      if (entry.state != TxState::kListed || (number == first && entry.value > kLongestList)) {
        return Status::Error(kErrDamaged, "a list in the transaction table is not there");
      }
      if (number == first) {
        left += entry.value;
      } else {
        values.push_back(entry.value);
      }
    }
  }
  return values;
}

}  // namespace pgquorum::fusion
