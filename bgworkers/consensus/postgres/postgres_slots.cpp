#include "bgworkers/consensus/postgres/postgres_slots.h"

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "cluster/failover/node_name.h"
#include "sqlstates.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "storage/spin.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::consensus {

using failover::Lsn;

namespace {

constexpr std::string_view kPrefix = "pgquorum_";

struct SlotState {
  bool exists = false;
  bool physical = false;
  bool persistent = false;
  pid_t active_pid = 0;
  XLogRecPtr restart = InvalidXLogRecPtr;
  bool invalidated = false;
  bool holds_rows = false;
};

// Caller holds ReplicationSlotControlLock, or the slot.
SlotState StateOf(ReplicationSlot* slot) {
  SlotState state;
  state.exists = true;
  SpinLockAcquire(&slot->mutex);
  state.physical = SlotIsPhysical(slot);
  state.persistent = slot->data.persistency == RS_PERSISTENT;
  state.active_pid = slot->active_pid;
  state.restart = slot->data.restart_lsn;
  state.invalidated = compat::IsInvalidated(*slot);
  state.holds_rows =
      TransactionIdIsValid(slot->data.xmin) || TransactionIdIsValid(slot->data.catalog_xmin);
  SpinLockRelease(&slot->mutex);
  return state;
}

SlotState Find(const std::string& name) {
  SlotState state;
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  ReplicationSlot* slot = SearchNamedReplicationSlot(name.c_str(), false);
  if (slot != nullptr) {
    state = StateOf(slot);
  }
  LWLockRelease(ReplicationSlotControlLock);
  return state;
}

void Remember(Status* first, Status status) {
  if (first->ok()) {
    *first = std::move(status);
  }
}

}  // namespace

std::string SlotName(std::string_view node) {
  return std::string(kPrefix) + failover::NormalizedName(node);
}

Status SlotsUsable() {
  // The startup process restores the slots before it sets the first replay position (xlog.c,
  // StartupXLOG).
  if (RecoveryInProgress() && GetXLogReplayRecPtr(nullptr) == InvalidXLogRecPtr) {
    return Status::Error(sqlstate::kCannotConnectNow, "replication slots are not restored yet");
  }
  return Status::Ok();
}

Result<std::vector<SlotFact>> ListSlots() {
  if (Status status = SlotsUsable(); !status.ok()) {
    return status;
  }
  std::vector<SlotFact> slots;
  slots.reserve(static_cast<std::size_t>(max_replication_slots));
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  for (int i = 0; i < max_replication_slots; ++i) {
    ReplicationSlot* slot = &ReplicationSlotCtl->replication_slots[i];
    if (!slot->in_use) {
      continue;
    }
    const SlotState state = StateOf(slot);
    slots.push_back({NameStr(slot->data.name), state.physical, state.active_pid, Lsn(state.restart),
                     state.invalidated, state.holds_rows});
  }
  LWLockRelease(ReplicationSlotControlLock);
  return slots;
}

Status EnsureSlot(const std::string& name) {
  if (Status status = SlotsUsable(); !status.ok()) {
    return status;
  }
  const SlotState state = Find(name);
  if (state.exists && !state.physical) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                         "replication slot \"" + name + "\" is logical");
  }
  if (state.exists &&
      (state.restart != InvalidXLogRecPtr || state.active_pid != 0 || state.invalidated)) {
    return Status::Ok();
  }
  EnterProcArray();
  const char* c_name = name.c_str();
  const bool create = !state.exists;
  return Guarded("could not create the replication slot", [&] {
    if (create) {
      compat::CreateSlot(c_name, false, RS_PERSISTENT);
    } else {
      compat::AcquireSlot(c_name);  // left without WAL by an error in between
    }
    ReplicationSlotReserveWal();
    ReplicationSlotMarkDirty();
    ReplicationSlotSave();
    ReplicationSlotRelease();
  });
}

Status DropSlot(const std::string& name) {
  if (Status status = SlotsUsable(); !status.ok()) {
    return status;
  }
  if (!Find(name).exists) {
    return Status::Ok();
  }
  EnterProcArray();
  const char* c_name = name.c_str();
  return Guarded("could not drop the replication slot", [&] { ReplicationSlotDrop(c_name, true); });
}

Result<bool> AdvanceSlot(const std::string& name, Lsn to, Lsn limit) {
  if (Status status = SlotsUsable(); !status.ok()) {
    return status;
  }
  const XLogRecPtr target = std::min(to, limit).value();
  const SlotState state = Find(name);
  if (!state.exists || !state.physical || state.active_pid != 0 ||
      state.restart == InvalidXLogRecPtr || state.restart >= target) {
    return false;
  }
  EnterProcArray();
  const char* c_name = name.c_str();
  bool moved = false;
  // What pg_replication_slot_advance() does for a physical slot (slotfuncs.c).
  Status status = Guarded("could not advance the replication slot", [&] {
    compat::AcquireSlot(c_name);
    // Between the look above and now the slot may have been invalidated or moved.
    if (MyReplicationSlot->data.restart_lsn != InvalidXLogRecPtr &&
        MyReplicationSlot->data.restart_lsn < target) {
      SpinLockAcquire(&MyReplicationSlot->mutex);
      MyReplicationSlot->data.restart_lsn = target;
      SpinLockRelease(&MyReplicationSlot->mutex);
      ReplicationSlotMarkDirty();
      ReplicationSlotsComputeRequiredLSN();
      moved = true;
    }
    ReplicationSlotRelease();
  });
  if (status.sqlstate() == "55006") {  // object_in_use: a walsender came first, and now owns it
    return false;
  }
  if (!status.ok()) {
    return status;
  }
  return moved;
}

std::map<std::string, Lsn> ReadPhysicalSlots(const std::set<std::string>& names) {
  const auto segment_bytes = static_cast<uint64_t>(wal_segment_size);
  std::map<std::string, Lsn> slots;
  for (const std::string& name : names) {
    const SlotState state = Find(name);
    if (state.physical && state.persistent && !state.invalidated && !name.starts_with(kPrefix)) {
      slots[name] = Lsn(state.restart - state.restart % segment_bytes);
    }
  }
  return slots;
}

Status PlaceSlot(const std::string& name, Lsn restart) {
  const SlotState state = Find(name);
  const bool create = !state.physical || state.invalidated;
  if (!create && state.restart == restart.value()) {
    return Status::Ok();
  }
  if (Status dropped = create ? DropSlot(name) : Status::Ok(); !dropped.ok()) {
    return dropped;
  }
  EnterProcArray();
  return Guarded("could not place the replication slot", [&] {
    if (create) {
      compat::CreateSlot(name.c_str(), false, RS_EPHEMERAL);  // an error or a crash removes it
    } else {
      compat::AcquireSlot(name.c_str());
    }
    SpinLockAcquire(&MyReplicationSlot->mutex);
    MyReplicationSlot->data.restart_lsn = restart.value();
    SpinLockRelease(&MyReplicationSlot->mutex);
    ReplicationSlotMarkDirty();
    ReplicationSlotsComputeRequiredLSN();
    if (create) {
      ReplicationSlotPersist();
    } else if (restart.value() < state.restart) {
      ReplicationSlotSave();  // after a crash it may retain too much, but never too little
    }
    ReplicationSlotRelease();
  });
}

Status ForgetFeedback(const std::string& name) {
  EnterProcArray();
  return Guarded("could not reset the replication slot", [&] {
    compat::AcquireSlot(name.c_str());
    ReplicationSlot* slot = MyReplicationSlot;
    SpinLockAcquire(&slot->mutex);
    slot->data.xmin = slot->effective_xmin = InvalidTransactionId;
    slot->data.catalog_xmin = slot->effective_catalog_xmin = InvalidTransactionId;
    SpinLockRelease(&slot->mutex);
    ReplicationSlotMarkDirty();
    ReplicationSlotsComputeRequiredXmin(false);
    ReplicationSlotRelease();
  });
}

namespace {

Status ReconcileOne(const std::string& node, Lsn flushed, const SlotPlan& plan) {
  const std::string name = SlotName(node);
  const SlotState state = Find(name);
  if (state.invalidated && state.active_pid == 0) {
    // Keeps nothing and never will: the member must be cloned again, and needs a fresh slot for
    // that.
    if (Status status = DropSlot(name); !status.ok()) {
      return status;
    }
  }
  if (Status status = EnsureSlot(name); !status.ok()) {
    return status;
  }
  // A former primary's slots keep the last hot standby feedback. This node would feed it back in
  // turn, and stop vacuum on the new primary for good. So would the primary's own slot of a standby
  // that has begun to cascade.
  if (state.holds_rows && state.active_pid == 0 &&
      (RecoveryInProgress() || plan.streaming_elsewhere.contains(node))) {
    if (Status status = ForgetFeedback(name); !status.ok()) {
      return status;
    }
  }
  const uint64_t end = plan.own_end.value();
  if (plan.retain_bytes_max != 0 && end > plan.retain_bytes_max) {
    flushed = std::max(flushed, Lsn(end - plan.retain_bytes_max));
  }
  if (!flushed) {
    return Status::Ok();
  }
  return AdvanceSlot(name, flushed, plan.own_end).status();
}

}  // namespace

Status ReconcileSlots(const SlotPlan& plan) {
  Result<std::vector<SlotFact>> slots = ListSlots();
  if (!slots.ok()) {
    return slots.status();
  }
  Status first;
  for (const SlotFact& slot : slots.value()) {
    if (!slot.physical || slot.active_pid != 0 || !slot.name.starts_with(kPrefix) ||
        slot.name.starts_with(kOwnSlotPrefix)) {
      continue;
    }
    const auto owns = [&](const auto& member) {
      return member.first != plan.self && SlotName(member.first) == slot.name;
    };
    if (std::none_of(plan.members.begin(), plan.members.end(), owns)) {
      Remember(&first, DropSlot(slot.name));
    }
  }
  for (const auto& [node, flushed] : plan.members) {
    if (node != plan.self) {
      Remember(&first, ReconcileOne(node, flushed, plan));
    }
  }
  return first;
}

Status RewindRetention::Update(Lsn redo, Lsn own_end) {
  if (!redo || redo == latest_) {
    return Status::Ok();
  }
  Status status = SlotsUsable();
  if (status.ok() && Find(kSlot).invalidated) {
    status = DropSlot(kSlot);  // max_slot_wal_keep_size was exceeded; begin anew
  }
  if (status.ok()) {
    status = EnsureSlot(kSlot);
  }
  if (status.ok() && latest_) {
    // `latest_` is now the one before. After a start of the worker it is not known, and the slot
    // waits.
    status = AdvanceSlot(kSlot, latest_, own_end).status();
  }
  if (status.ok()) {
    latest_ = redo;
  }
  return status;
}

}  // namespace pgquorum::consensus
