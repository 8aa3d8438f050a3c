// What became of each transaction: 8 bytes for each number, in pages of a segment of the instance's
// own (segment number = instance number), changed and recovered like any other page.
//
// An entry: u64, the state in its upper three bits, the value below.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/status.h"
#include "cachefusion/storage/storage.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

enum class TxState : uint8_t {
  kActive = 0,     // or never used; none after a recovery. Value: see NoteParent(), or 0
  kPrepared = 1,   // PostgreSQL decides; value: its full transaction id
  kDeciding = 2,   // committed as soon as this entry is durable; seen by nobody yet. Value: in a
                   // cluster its commit number (cluster_commit.h), else 0
  kCommitted = 3,  // value: the commit number
  kAborted = 4,
  kChild = 5,  // shares the fate of another; value: its number
  // No transaction, but part of a list (row_holders.h). Its first entry says how many follow. Lists
  // are never changed.
  kListed = 6,
};

struct TxEntry {
  TxState state = TxState::kActive;
  uint64_t value = 0;
  bool unwritten = false;  // as Read() found its page

  static constexpr int kValueBits = 61;
  uint64_t bits() const { return uint64_t(state) << kValueBits | value; }
  static TxEntry Of(uint64_t bits) {
    return {static_cast<TxState>(bits >> kValueBits), bits & ((uint64_t{1} << kValueBits) - 1)};
  }
};

inline constexpr uint32_t kEntriesPerPage = 1000;
inline constexpr uint64_t kLongestList = 1'000'000;

class TransactionTable {
 public:
  TransactionTable(Storage& storage, InstanceId instance)
      : storage_(storage), instance_(instance) {}

  // As stored: a child is not followed to its parent.
  Result<TxEntry> Read(uint64_t number);
  // For an entry that a row names and whose page was never formatted. kErrDamaged if its
  // transaction has ended. `oldest_running`: of the instance; UINT64_MAX if that does not run.
  Status CheckUnwritten(uint64_t number, uint64_t oldest_running);
  // One record for each page that is touched; `numbers` ascend. Returns the end of the last record.
  Result<RedoAddress> Write(std::span<const uint64_t> numbers, TxEntry entry);
  // A list of at most kLongestList values in the entries from `first` on, which are nobody else's.
  Status WriteList(uint64_t first, std::span<const uint64_t> values);
  Result<std::vector<uint64_t>> ReadList(uint64_t first);
  // The page of an entry, exclusively, and a change of it: for a caller that does more in between.
  Result<PageGuard> Hold(uint64_t number);
  static void Change(Mutation& mutation, PageGuard& guard, uint64_t number, TxEntry entry);
  static TxEntry EntryOn(const PageGuard& guard, uint64_t number);

  uint64_t segment() const { return instance_.value(); }

 private:
  Storage& storage_;
  InstanceId instance_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
