#include "bgworkers/consensus/postgres/postgres_logical.h"

#include <filesystem>

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"
#include "base/storage/files.h"
#include "pgcommon/compat.h"

extern "C" {
#include "access/rewriteheap.h"
#include "access/xlog.h"
#include "catalog/pg_database_d.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::consensus {
namespace {

using failover::Lsn;

// Relative to the data directory, which is every server process's working directory.
std::string SnapshotPath(Lsn restart) {
  char path[MAXPGPATH];
  snprintf(path, sizeof(path), "pg_logical/snapshots/%X-%X.snap",
           static_cast<uint32>(restart.value() >> 32), static_cast<uint32>(restart.value()));
  return path;
}

// Zeroed if there is no such slot, or it is invalidated.
ReplicationSlotPersistentData SlotData(const std::string& name) {
  ReplicationSlotPersistentData data = {};
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  if (ReplicationSlot* slot = SearchNamedReplicationSlot(name.c_str(), false)) {
    SpinLockAcquire(&slot->mutex);
    data = compat::IsInvalidated(*slot) ? data : slot->data;
    SpinLockRelease(&slot->mutex);
  }
  LWLockRelease(ReplicationSlotControlLock);
  return data;
}

void MoveAcquiredSlot(Lsn restart, Lsn confirmed, TransactionId catalog_xmin) {
  ReplicationSlot* slot = MyReplicationSlot;
  SpinLockAcquire(&slot->mutex);
  slot->data.restart_lsn = restart.value();
  slot->data.confirmed_flush = confirmed.value();
  slot->data.catalog_xmin = catalog_xmin;
  slot->effective_catalog_xmin = catalog_xmin;
  SpinLockRelease(&slot->mutex);
  ReplicationSlotMarkDirty();
  ReplicationSlotsComputeRequiredXmin(false);
  ReplicationSlotsComputeRequiredLSN();
}

}  // namespace

bool WalIsLogical() {
  return wal_level >= WAL_LEVEL_LOGICAL;
}

int FreeSlots() {
  const Result<std::vector<SlotFact>> slots = ListSlots();
  return max_replication_slots - (slots.ok() ? static_cast<int>(slots.value().size()) : 0);
}

slots::SlotStates ReadLogicalSlots(const std::set<std::string>& names) {
  slots::SlotStates states;
  for (const std::string& name : names) {
    const ReplicationSlotPersistentData data = SlotData(name);
    if (data.database == InvalidOid || data.persistency != RS_PERSISTENT ||
        data.restart_lsn == InvalidXLogRecPtr) {
      continue;
    }
    slots::SlotState& state = states[name];
    state.database = data.database;
    state.plugin = NameStr(data.plugin);
    state.two_phase = data.two_phase;
    state.two_phase_at = Lsn(data.two_phase_at);
    state.catalog_xmin = data.catalog_xmin;
    state.restart = Lsn(data.restart_lsn);
    state.confirmed = Lsn(data.confirmed_flush);
  }
  return states;
}

Result<Lsn> OldestMapping(Lsn from) {
  constexpr int kFields = 6;
  Lsn oldest;
  std::error_code error;
  for (std::filesystem::directory_iterator file("pg_logical/mappings", error), end;
       !error && file != end; file.increment(error)) {
    unsigned unused = 0;
    unsigned high = 0;
    unsigned low = 0;
    // NOLINTNEXTLINE(cert-err34-c): PostgreSQL defines the name by this format
    if (sscanf(file->path().filename().c_str(), LOGICAL_REWRITE_FORMAT, &unused, &unused, &high,
               &low, &unused, &unused) == kFields) {
      const Lsn lsn((uint64_t{high} << 32) | low);
      oldest = lsn >= from && (!oldest || lsn < oldest) ? lsn : oldest;
    }
  }
  if (error) {
    return Status::Error("58030", "could not list pg_logical/mappings: " + error.message());
  }
  return oldest;
}

Status ReadSlotFiles(slots::SlotState& state) {
  const Result<std::optional<std::string>> snapshot =
      identity::ReadFileIfThere(SnapshotPath(state.restart), slots::kMaxSnapshotBytes);
  if (!snapshot.ok()) {
    return snapshot.status();
  }
  const Result<Lsn> mapping = OldestMapping(state.restart);
  if (!mapping.ok()) {
    return mapping.status();
  }
  state.snapshot = snapshot.value().value_or("");
  state.oldest_mapping = mapping.value();
  return Status::Ok();
}

Status CreateLogicalSlot(const std::string& name, const slots::SlotState& state) {
  constexpr char kWhat[] = "could not create the replication slot";
  EnterProcArray();
  // Ephemeral until it is whole: an error or a crash removes it.
  Status status = Guarded(kWhat, [&] {
    compat::CreateSlot(name.c_str(), false, RS_EPHEMERAL);
    ReplicationSlot* slot = MyReplicationSlot;
    SpinLockAcquire(&slot->mutex);
    slot->data.database = state.database;
    namestrcpy(&slot->data.plugin, state.plugin.c_str());
    slot->data.two_phase = state.two_phase;
    slot->data.two_phase_at = state.two_phase_at.value();
    SpinLockRelease(&slot->mutex);
    MoveAcquiredSlot(state.restart, state.confirmed, state.catalog_xmin);
  });
  if (!status.ok()) {
    return status;
  }
  if (!state.snapshot.empty()) {
    status = identity::WriteFileDurably(SnapshotPath(state.restart), state.snapshot);
  }
  const bool whole = status.ok();
  const Status released = Guarded(kWhat, [whole] {
    if (whole) {
      ReplicationSlotPersist();
    }
    ReplicationSlotRelease();
  });
  return whole ? released : status;
}

slots::Horizon HeldHorizon() {
  const ReplicationSlotPersistentData data = SlotData(slots::kHolderSlot);
  return data.restart_lsn == InvalidXLogRecPtr
             ? slots::Horizon()
             : slots::Horizon{Lsn(data.restart_lsn), data.catalog_xmin};
}

Status Hold(const slots::Horizon& horizon) {
  const slots::Horizon held = HeldHorizon();
  if (horizon.restart && horizon == held) {
    return Status::Ok();
  }
  if (horizon.restart && held.restart) {
    EnterProcArray();
    return Guarded("could not move the replication slot", [&] {
      compat::AcquireSlot(slots::kHolderSlot);
      MoveAcquiredSlot(horizon.restart, horizon.restart, horizon.catalog_xmin);
      // After a crash it may retain too much, but never too little.
      if (horizon.restart < held.restart ||
          slots::XidPrecedes(horizon.catalog_xmin, held.catalog_xmin)) {
        ReplicationSlotSave();
      }
      ReplicationSlotRelease();
    });
  }
  // Not wanted, or invalidated.
  if (Status dropped = DropSlot(slots::kHolderSlot); !dropped.ok() || !horizon.restart) {
    return dropped;
  }
  // Only a logical slot retains the files of pg_logical. Nobody can connect to its database.
  slots::SlotState holder;
  holder.database = Template0DbOid;
  holder.plugin = "pgquorum";
  holder.restart = holder.confirmed = horizon.restart;
  holder.catalog_xmin = horizon.catalog_xmin;
  return CreateLogicalSlot(slots::kHolderSlot, holder);
}

}  // namespace pgquorum::consensus
