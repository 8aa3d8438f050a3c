// Commits among several instances, and the outcomes of a dead instance's transactions.
//
// StorageShared::scn is a Lamport clock: every message carries it. A commit
//   1. holds its page of the transaction table exclusively, which brings the clock of everybody who
//      has read the entry as active, draws a number above that and stores it with kDeciding
//   2. flushes its redo, and meanwhile sends the clock to every instance and waits for the echoes
//   3. stores kCommitted.
// A snapshot is the local clock. One that is not below a kDeciding number waits for step 3. So a
// commit that anybody has seen is seen by every later snapshot of any instance.
#pragma once

#include <functional>
#include <span>

#include "cachefusion/tx/transactions.h"

namespace pgquorum::fusion {

class ClusterCommit {
 public:
  // The storage is connected.
  explicit ClusterCommit(Transactions& transactions)
      : transactions_(transactions),
        storage_(transactions.storage_),
        others_(*storage_.interconnect()) {}

  // As Transactions::Decide() and Publish(); also after Prepare(), then without children.
  Status Commit(TxWord transaction, std::span<const TxWord> children, bool flush,
                SerialPart serial = {});

  // Whether PostgreSQL's transaction has committed. Unset where that cannot be known.
  using Decided = std::function<Result<bool>(uint64_t id)>;
  // Ends the transactions of a fenced instance with numbers from `begin` to before `end`. Any
  // number of instances may do so at once. False: some are left, because `decided` is unset or
  // somebody else is at them. After true, the outcomes and the clock are durable.
  Result<bool> Resolve(InstanceId dead, uint64_t begin, uint64_t end, const Decided& decided);

 private:
  // Returns the entry that replaces the given one.
  using Step = std::function<Result<TxEntry>(TxEntry)>;

  Scn DrawScn();
  Scn DrawSerialScn(SerialPart serial);
  Status Rewrite(InstanceId dead, uint64_t begin, uint64_t end, const Step& step);

  Transactions& transactions_;
  Storage& storage_;
  Interconnect& others_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
