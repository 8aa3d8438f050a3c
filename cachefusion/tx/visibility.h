// Who sees which version of a row, who may change it, and when it may be thrown away.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "base/status.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/tx/row_holders.h"
#include "cachefusion/tx/transactions.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

// The transaction and live subtransactions of this process, ascending. Those that aborted are not
// in it any more.
class OwnTransactions {
 public:
  bool Has(TxWord word) const {
    return std::binary_search(words_.begin(), words_.end(), word.bits());
  }
  void Add(TxWord word) { words_.push_back(word.bits()); }
  // Takes out all from `first` on: a subtransaction aborts with its children, which are younger.
  void RemoveFrom(TxWord first) {
    words_.erase(std::lower_bound(words_.begin(), words_.end(), first.bits()), words_.end());
  }
  void Clear() { words_.clear(); }
  bool empty() const { return words_.empty(); }

 private:
  std::vector<uint64_t> words_;
};

struct Snapshot {
  Scn scn;               // commits up to it are seen
  uint32_t command = 0;  // own changes by earlier commands are seen
};

// What the states of the words of a version mean at this moment.
enum class VersionState : uint8_t {
  kLive = 0,      // the current version
  kNotYet = 1,    // its creator has not committed
  kNever = 2,     // its creator aborted
  kRemoving = 3,  // its remover has not committed
  kRemoved = 4,
};

// What a change or a lock of a version meets.
enum class TouchResult : uint8_t {
  kOk = 0,
  kInvisible = 1,   // not there for this command
  kOwnCommand = 2,  // this or a later command of this transaction has changed it already
  kReplaced = 3,    // a committed transaction put another version in its place
  kRemoved = 4,     // a committed transaction removed the row
  kWait = 5,        // `holder` must end first
};
struct Touch {
  TouchResult result = TouchResult::kOk;
  TxWord holder{};       // kWait
  Scn remover{};         // kReplaced, kRemoved: when
  uint32_t command = 0;  // kOwnCommand: which
  // This transaction holds the row: at kOk as strongly as it wants to, at kWait less strongly.
  bool held = false;
};

struct Unseen {
  TxWord word;  // none: everything is seen
  Scn scn;      // 0: not committed yet
};

class Visibility {
 public:
  Visibility(Transactions& transactions, const OwnTransactions& own)
      : transactions_(transactions), own_(own) {}

  Result<bool> IsVisible(const VersionHeader& version, const Snapshot& snapshot);
  // The first change of the version that the snapshot does not see: who made it or, if that is
  // seen, who removed it. Nobody, if those have aborted or are this process.
  Result<Unseen> UnseenChange(const VersionHeader& version, const Snapshot& snapshot);
  // May this transaction take `lock` on the version that is at `self`, for a command?
  Result<Touch> MayTouch(const VersionHeader& version, RowAddress self, RowLock lock,
                         uint32_t command);
  // The part of it about those who hold the version, whoever made it.
  Result<Touch> MeetHolders(const VersionHeader& version, RowAddress self, RowLock lock,
                            uint32_t command);
  // Who replaced or removed the version, whatever became of him; none when it is only locked.
  Result<TxWord> ChangerOf(const VersionHeader& version);

  // What a version says of its holders: its remover's place, and marks.
  struct Hold {
    TxWord word;
    uint32_t marks = 0;
  };
  // With `mine` among those who hold the version; he may do what he wants to, and adds the marks of
  // a change. As it is when the version has been replaced for good: its locks matter no more.
  Result<Hold> HoldWith(const VersionHeader& version, const RowHolder& mine);
  // What the version that takes this one's place begins with: the locks of others.
  Result<Hold> HoldOfOthers(const VersionHeader& version);

  // For checks of uniqueness and the like, which look at what is, not at a snapshot. Own changes
  // count as committed. `other` is the word that decides in kNotYet and kRemoving.
  Result<VersionState> StateOf(const VersionHeader& version, TxWord& other);
  Scn Horizon() const { return transactions_.Horizon(); }
  // Nobody will ever see the version: it may be thrown away.
  Result<bool> IsDead(const VersionHeader& version, Scn horizon);
  // Whether a large value that the aborted `creator` wrote may still be read: a rolled-back
  // subtransaction can leave a pointer to it with its parent.
  bool MayStillBeRead(TxWord creator) const {
    return !creator.stamped() &&
           creator.number() >= transactions_.OldestRunning(creator.instance());
  }
  // Whether `next` really is what replaced `version`, and has not been rolled back: the slot may
  // have been used again.
  Result<bool> Follows(const VersionHeader& version, const VersionHeader& next);
  // The words as they can be stamped now; equal to the version's when nothing can.
  struct Stamps {
    TxWord creator;
    TxWord remover;
  };
  Result<Stamps> StampsOf(const VersionHeader& version);

 private:
  struct Held {
    RowHolder holder;
    Outcome outcome;  // kActive, or kCommitted of one who changed the version
    bool own;
  };
  // Those who count: locks end with their transactions, changes when they abort.
  Result<std::vector<Held>> HeldBy(const VersionHeader& version);
  Result<std::vector<RowHolder>> ListedBy(const VersionHeader& version);
  Result<Hold> HoldOf(const VersionHeader& version, const std::vector<RowHolder>& holders);

  Transactions& transactions_;
  const OwnTransactions& own_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
