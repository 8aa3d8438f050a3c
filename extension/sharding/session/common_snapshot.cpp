#include "extension/sharding/session/common_snapshot.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/shard/barrier.h"
#include "pgcommon/compat_snapshot.h"
#include "sharding/common_snapshot.h"

#include <algorithm>

namespace pgquorum::sharding {
namespace {

constexpr int kAttemptsWithOptionalGroups = 8;

class SessionSnapshot final : public SnapshotHost {
 public:
  SessionSnapshot(int number, GroupSet required, GroupSet optional, Snapshot own)
      : number_(number), required_(required), optional_(optional), own_(own) {}

  GroupSet Take() {
    Exchange(required_);  // queued writes could wait for locks
    const Stopwatch waited = Stopwatch::Started();
    for (int attempt = 0;; ++attempt) {
      Prepare();
      const GroupSet taken =
          TryCommonSnapshot(*this, required_ | optional_, *Preloaded().atomic_reads ? attempt : 0);
      ReceiveLate();
      const bool gives_up = attempt >= kAttemptsWithOptionalGroups;
      if ((required_ - taken).empty() && (gives_up || (optional_ - taken).empty())) {
        return taken;
      }
      if (gives_up && waited.HasRun(*Preloaded().timeout_ms)) {
        ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                        errmsg("shard group \"%s\" is too slow for a common snapshot",
                               At((required_ - taken).front()).name()),
                        errhint("Run the transaction again.")));
      }
    }
  }

  void HoldCommits(bool held) override {
    SetLock(TagOf(LockKind::kCommit), ShareLock, held && ReadsAtomically());
  }

  GroupSet TakeAtGroups(GroupSet groups, int hold_ms) override {
    completed_ = CompletedTransactions();
    GroupSet settled;
    watched_ = {};
    for (const int group : groups) {
      settled = IsSettled(group) ? settled | GroupSet::Of(group) : settled;
      StringInfo out = At(group).QueueWithoutSavepoint();
      if (settled.Has(group) && *Preloaded().atomic_reads &&
          At(group).Supports(GroupLevel::kOperations)) {
        Put(out, Op::kWatchCommits, hold_ms);
        watched_.Add(group);
      }
      Put(out, Op::kSnapshot, number_);
    }
    return Ask(groups, kSilenceMs + hold_ms) & settled;
  }

  bool TakeAtCoordinator() override {
    if (own_ == nullptr) {
      return true;
    }
    AdvanceSnapshot(own_, *GetLatestSnapshot());
    return CompletedTransactions() == completed_;
  }

  GroupSet Validate(GroupSet groups) override {
    for (const int group : groups& watched_) {
      Put(At(group).QueueWithoutSavepoint(), Op::kValidate, number_);
    }
    GroupSet valid = groups - watched_;
    for (const int group : Ask(groups & watched_, kSilenceMs)) {
      if (StringInfoData reply = At(group).link().Reply(); Get<bool>(&reply)) {
        valid.Add(group);
      }
    }
    return valid;
  }

 private:
  // All that can take long comes before or after an attempt, when nobody is held back.
  void Prepare() {
    for (const int group : required_) {
      At(group).AwaitSettled();
      At(group).Queue(Access::kRead);
      At(group).RequireIntact();
      At(group).Connect();
    }
    const Stopwatch waited = Stopwatch::Started();
    for (const int group : optional_) {
      for (; !IsSettled(group) && !waited.HasRun(kSilenceMs); Nap(10)) {
        WakeResolver();
      }
      optional_ = IsSettled(group) ? optional_ : optional_ - GroupSet::Of(group);
    }
  }

  GroupSet Ask(GroupSet groups, long timeout_ms) {
    for (const int group : groups) {
      At(group).Send();
    }
    const Stopwatch waited = Stopwatch::Started();
    for (const int group : groups) {
      Link& link = At(group).link();
      if (link.Await(Max(waited.LeftOf(timeout_ms), 2)) && link.succeeded()) {
        At(group).Receive();
      } else {
        late_.Add(group);
      }
    }
    return groups - late_;
  }

  void ReceiveLate() {
    const Stopwatch waited = Stopwatch::Started();
    for (const int group : std::exchange(late_, {})) {
      if (required_.Has(group)) {
        At(group).Receive();
      } else if (!At(group).TryReceive(waited)) {
        optional_ = optional_ - GroupSet::Of(group);
      }
    }
  }

  int number_;
  GroupSet required_;
  GroupSet optional_;
  Snapshot own_;
  GroupSet watched_;  // a group of release 0.2.0 cannot be
  GroupSet late_;
  uint64 completed_ = 0;
};

void CopyIds(TransactionId*& ids, Size room, const TransactionId* from, Size count) {
  if (count > (ids == nullptr ? 0 : room)) {
    ids = static_cast<TransactionId*>(
        MemoryContextAlloc(TopTransactionContext, count * sizeof(TransactionId)));
  }
  std::copy_n(from, count, ids);
}

}  // namespace

// A row lock that this transaction got may come from a commit that is still under way elsewhere.
bool ReadsAtomically() {
  return *Preloaded().atomic_reads || !Writers().empty() ||
         TransactionIdIsValid(GetTopTransactionIdIfAny());
}

GroupSet BeginWhereAvailable(GroupSet groups) {
  groups = groups - GroupSet{OwnSlot().unreachable};
  for (const int group : groups) {
    At(group).SendBegin();
  }
  const Stopwatch since_sent = Stopwatch::Started();
  GroupSet begun;
  for (const int group : groups) {
    if (At(group).TryBegin(since_sent) &&
        At(group).link().transaction_status() == PQTRANS_INTRANS) {
      begun.Add(group);
    }
  }
  return begun;
}

GroupSet TakeCommonSnapshot(int number, GroupSet required, GroupSet optional, Snapshot own) {
  return SessionSnapshot(number, required, optional, own).Take();
}

// Its xmin stays: that is only a lower bound, and PostgreSQL has sorted its snapshots by it.
void AdvanceSnapshot(Snapshot snapshot, const SnapshotData& later) {
  PGQUORUM_CHECK(snapshot->copied && !later.takenDuringRecovery);
  const int32 subtransactions = later.suboverflowed ? 0 : later.subxcnt;
  CopyIds(snapshot->xip, snapshot->xcnt, later.xip, later.xcnt);
  CopyIds(snapshot->subxip, static_cast<Size>(snapshot->subxcnt), later.subxip,
          static_cast<Size>(subtransactions));
  snapshot->xmax = later.xmax;
  snapshot->xcnt = later.xcnt;
  snapshot->subxcnt = subtransactions;
  snapshot->suboverflowed = later.suboverflowed;
  snapshot->takenDuringRecovery = false;
  if (!compat::HasOldSnapshotThreshold()) {
    compat::SetSnapshotNumber(snapshot, 0);  // fusion numbers it anew
  }
}

}  // namespace pgquorum::sharding
