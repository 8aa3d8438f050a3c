#include "cachefusion/service/table_lock_rules.h"
#include "extension/fusion/instance/remote_waits.h"

#include "extension/fusion/instance/table_locks.h"

#include <algorithm>
#include <optional>
#include <vector>

#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/lock_table.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

// Workers that have been dismissed free their slots within this time.
constexpr uint64_t kWorkerPatienceUs = 1'000'000;

struct TableLock {
  LockOrder order;
  SubTransactionId taken_in;
  std::optional<Reached> reached;
};
std::vector<TableLock> g_table_locks;
InstanceSet g_asked_instances;
Incarnation g_latest_life;  // when the first lock was complete

LockOrder NewLockOrder(LockVerb verb, Oid relation, LOCKMODE mode) {
  return {verb,     static_cast<uint8_t>(mode), LockDatabaseOf(relation),
          relation, ++Member().service.waits,   0};
}

Result<std::string> SendLockOrder(InstanceId instance, const LockOrder& order) {
  const LockCall call = {Member().self.incarnation.value(),
                         static_cast<uint32_t>(compat::MyProcNumber()),
                         IsStandbyTransaction() ? 0 : CatalogReign(), order};
  return Client().Call(instance, {kTableLockCall, 0, 0, 0}, EncodeLockCall(call));
}

// A call fails only when this life ends, and then the others release its locks.
void ReleaseAtProxies(uint64_t from) {
  LockOrder order = NewLockOrder(LockVerb::kRelease, InvalidOid, NoLock);
  order.from = from;
  WaitWithoutLimit(true);
  g_asked_instances.ForEach([&](InstanceId at) {
    pg::ErrorText ignored = {};
    pg::Attempt([&] { return SendLockOrder(at, order).status(); }, ignored);
  });
  WaitWithoutLimit(false);
}

void ReleaseIfHeld(const LOCKTAG& tag, LOCKMODE mode) {
  if (compat::HoldsLock(tag, mode)) {
    LockRelease(&tag, mode, false);
  }
}

// It cannot be read while the consensus worker writes it.
Result<Roster> AwaitRoster() {
  Result<Roster> roster = AppliedRoster();
  const Status waited =
      Client().AwaitProgress([&] { return roster.ok() || (roster = AppliedRoster()).ok(); });
  return waited.ok() ? roster : waited;
}

Status TableDeadlock() {
  return Status::Error("40P01", "deadlock detected")
      .WithDetail(
          "The transaction waits for a table lock at another fusion instance, whose holder in turn "
          "waits for it.");
}

// One wait for a table, at one instance after another.
class TableWait {
 public:
  TableWait() = default;
  TableWait(const TableWait&) = delete;
  TableWait& operator=(const TableWait&) = delete;
  ~TableWait() {
    Client().EndRowWait();
    request_.attempt.store(0);
  }

  // Lets the deadlock detector ask the order to yield, which gives it a new number.
  void Show(LockOrder& order, AtHome home) {
    shown_ = &order;
    request_.table_mode.store(TableModes(order.relation, LOCKBIT_ON(order.mode)));
    request_.kept_at_home.store(home == AtHome::kNothing);
    request_.attempt.store(order.number);
  }

  // `visit` gives the answer of each instance on the route.
  template <typename F>
  Result<Reached> VisitAll(F visit) {
    Reached reached;
    for (LockRoute route;;) {
      Result<Roster> roster = AwaitRoster();
      if (Status status = roster.ok() ? Check() : roster.status(); !status.ok()) {
        return status;
      }
      if (route.IsComplete(roster.value())) {
        latest_life_ = roster.value().last;
        return reached;
      }
      const RosterEntry* life = route.Next(roster.value());
      if (life == nullptr) {
        Pause();
        continue;
      }
      const Result<LockAnswer> answer = visit(life->instance);
      if (!answer.ok()) {
        return answer.status();
      }
      // Before the answer counts: it may come from WakeToYield().
      if (shown_ != nullptr && request_.MustYield()) {
        Yield(*shown_);
        route.Yield(*life);
        reached = {};
        continue;
      }
      if (answer.value() == LockAnswer::kWaiting) {
        continue;
      }
      route.Visit(*life);
      if (answer.value() == LockAnswer::kDone && reached.count < reached.boot_ids.size()) {
        reached.boot_ids[reached.count++] = life->boot;
      } else {
        reached.all = false;
        reached.lacked_worker |= answer.value() == LockAnswer::kNoWorker;
      }
    }
  }

  Result<LockReply> Ask(InstanceId instance, const LockOrder& order) {
    const Result<std::string> bytes = SendLockOrder(instance, order);
    if (Status status = Check();
        !status.ok() || (!bytes.ok() && bytes.status().sqlstate() != "RX303")) {
      return status.ok() ? bytes.status() : status;
    }
    // Without a reply, the roster is about to change.
    const bool replied = bytes.ok() && !bytes.value().empty();
    LockReply reply = replied ? DecodeLockReply(bytes.value()) : LockReply();
    if (!replied || (reply.answer == LockAnswer::kNoWorker && WaitedUs() < kWorkerPatienceUs)) {
      reply.answer = LockAnswer::kWaiting;
      Pause();
    }
    const LockOwner holder = reply.process < 0
                                 ? LockOwner()
                                 : ProcessOwner(instance, static_cast<std::size_t>(reply.process));
    if (std::exchange(holder_, holder) != holder) {
      if (holder) {
        Client().BeginRowWait(TxWord(holder.value()));
      } else {
        Client().EndRowWait();
      }
    }
    return reply;
  }

  void Pause() const { PauseInWait(since_us_); }
  Incarnation latest_life() const { return latest_life_; }

 private:
  uint64_t WaitedUs() const { return ServerWaits().NowUs() - since_us_; }

  void Yield(LockOrder& order) {
    Client().EndRowWait();
    holder_ = {};
    if (!request_.kept_at_home.load()) {
      ReleaseIfHeld(RelationTag(order.database, order.relation), order.mode);
      ReleaseIfHeld(TableQueueTag(order.relation), order.mode);
    }
    ReleaseAtProxies(order.number);
    order.number = ++Member().service.waits;
    request_.attempt.store(order.number);
  }

  // Also while interrupts are held back, and nothing may be raised.
  Status Check() const {
    if (Status status = pg::Try([] { CHECK_FOR_INTERRUPTS(); }); !status.ok()) {
      return status;
    }
    if (InterruptHoldoffCount != 0 && (QueryCancelPending != 0 || ProcDiePending != 0)) {
      return Status::Error("57014", "canceling the wait for another fusion instance");
    }
    if (Client().IsDeadlockVictim()) {
      pgstat_report_deadlock();
      return TableDeadlock();
    }
    return CheckLockTimeout(since_us_);
  }

  uint64_t since_us_ = ServerWaits().NowUs();
  TableRequest& request_ = Client().slot().table_request;
  LockOrder* shown_ = nullptr;
  LockOwner holder_;
  Incarnation latest_life_;
};

// Raises.
bool LockAtHome(const LockOrder& order) {
  const LOCKTAG tag = RelationTag(order.database, order.relation);
  if (compat::HoldsLock(tag, order.mode) || LockUnlogged(tag, order.mode, false, false)) {
    return true;
  }
  // PostgreSQL's detector would take those that queue behind this request for waiting for a holder.
  ReleaseIfHeld(TableQueueTag(order.relation), order.mode);
  return order.verb == LockVerb::kLock && LockUnlogged(tag, order.mode, false, true);
}

Result<LockAnswer> LockAt(TableWait& wait, InstanceId instance, const LockOrder& order,
                          AtHome home) {
  Result<LockReply> reply = LockReply{LockAnswer::kDone};
  if (instance != Member().self.instance) {
    g_asked_instances.Add(instance);
    reply = wait.Ask(instance, order);
  } else if (home == AtHome::kLock) {
    bool locked = false;
    const Status status = pg::Try([&] { locked = LockAtHome(order); });
    reply =
        status.ok()
            ? Result<LockReply>(LockReply{locked ? LockAnswer::kDone : LockAnswer::kNotAvailable})
            : status;
  }
  if (!reply.ok()) {
    return reply.status();
  }
  if (reply.value().answer == LockAnswer::kNotAvailable) {
    return pg::Try([&] { RaiseLockNotAvailable(order.relation); });
  }
  return reply.value().answer == LockAnswer::kDeadlock ? Result<LockAnswer>(TableDeadlock())
                                                       : reply.value().answer;
}

// Goes through the processes in their order, and waits for one transaction of each.
Result<LockAnswer> AwaitLockersAt(TableWait& wait, InstanceId instance, LockOrder order) {
  for (LockReply awaited;;) {
    const Result<LockReply> reply = wait.Ask(instance, order);
    if (!reply.ok() || reply.value().process < 0) {
      return reply.ok() ? Result<LockAnswer>(reply.value().answer) : reply.status();
    }
    const LockReply& locker = reply.value();
    const bool ending = static_cast<uint32_t>(locker.transaction) == InvalidLocalTransactionId;
    awaited = locker.process == awaited.process ? awaited : locker;
    const bool lasts = ending || locker.transaction == awaited.transaction;
    order.from = static_cast<uint64_t>(locker.process + (lasts ? 0 : 1)) << 32;
    if (lasts) {
      wait.Pause();
    }
  }
}

}  // namespace

void RaiseLockNotAvailable(Oid relation) {
  const char* name = get_rel_name(relation);
  ereport(ERROR,
          (errcode(ERRCODE_LOCK_NOT_AVAILABLE),
           errmsg("could not obtain lock on relation \"%s\"", name != nullptr ? name : "?")));
  pg_unreachable();
}

Reached LockAtInstances(Oid relation, LOCKMODE mode, bool wait, AtHome home) {
  for (const TableLock& lock : g_table_locks) {
    if (lock.order.relation == relation && lock.order.mode == mode && lock.reached) {
      return *lock.reached;
    }
  }
  LockOrder order = NewLockOrder(wait ? LockVerb::kLock : LockVerb::kTry, relation, mode);
  order.held = static_cast<uint8_t>(HeldMode(relation, RowExclusiveLock));
  return pg::Boundary([&] {
    g_table_locks.push_back({order, GetCurrentSubTransactionId(), std::nullopt});
    TableWait table;
    table.Show(order, home);
    Result<Reached> reached =
        table.VisitAll([&](InstanceId at) { return LockAt(table, at, order, home); });
    if (reached.ok()) {
      g_table_locks.back().reached = reached.value();
      g_latest_life = g_table_locks.size() == 1 ? table.latest_life() : g_latest_life;
    }
    return reached;
  });
}

Result<Reached> AwaitLockersElsewhere(Oid relation, LOCKMODE mode) {
  const LockOrder order = NewLockOrder(LockVerb::kFindLocker, relation, mode);
  TableWait table;
  return table.VisitAll([&](InstanceId at) -> Result<LockAnswer> {
    return at == Member().self.instance ? LockAnswer::kDone : AwaitLockersAt(table, at, order);
  });
}

// Other joiners wait for their admission, but a primary admits itself.
void RequireTableLocks() {
  if (g_table_locks.empty() || !IsStandbyTransaction()) {
    return;
  }
  pg::Boundary([] {
    const Result<Roster> roster = AwaitRoster();
    return roster.ok() && roster.value().primary > g_latest_life
               ? Status::Error(
                     "40001", "the transaction's table locks were lost in a restart of the primary")
                     .WithHint("The transaction might succeed if retried.")
               : roster.status();
  });
}

void ReleaseTableLocks(SubTransactionId since) {
  const auto first = std::ranges::find_if(
      g_table_locks, [since](const TableLock& lock) { return lock.taken_in >= since; });
  if (first == g_table_locks.end()) {
    return;
  }
  const uint64_t from = first == g_table_locks.begin() ? 0 : first->order.number;
  g_table_locks.erase(first, g_table_locks.end());
  if (!IsStandbyTransaction()) {
    FlushAllWal();  // replay keeps its locks until it has the abort, which nobody else flushes soon
  }
  Client().slot().table_request.attempt.store(0);  // FATAL runs no destructor
  ReleaseAtProxies(from);
  g_asked_instances = g_table_locks.empty() ? InstanceSet() : g_asked_instances;
}

}  // namespace pgquorum::fusion::server
