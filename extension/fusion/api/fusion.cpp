// SQL area "fusion": what the views of fusion show. Everything is read from shared memory as it is;
// no view waits for the storage or opens it.
#include "extension/fusion/engine/engine.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/relation.h"
#include "catalog/pg_class.h"
#include "utils/acl.h"
}

#include "pgcommon/rows.h"
#include "pgcommon/guc.h"
#include "pgcommon/boundary.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::api {
namespace {

using fusion::server::Engine;
using fusion::server::OpenState;

const char* NameOf(OpenState state) {
  switch (state) {
    case OpenState::kStarting:
      return "starting";
    case OpenState::kOpen:
      return "open";
    case OpenState::kFailed:
      return "failed";
    case OpenState::kBroken:
      return "broken";
    case OpenState::kClosed:
      return "closed";
  }
  return "";
}

const char* NameOf(fusion::RecoveryPhase phase) {
  switch (phase) {
    case fusion::RecoveryPhase::kNone:
      return "";
    case fusion::RecoveryPhase::kRepairing:
      return "repairing torn pages";
    case fusion::RecoveryPhase::kReading:
      return "reading redo";
    case fusion::RecoveryPhase::kRepeating:
      return "repeating changes";
  }
  return "";
}

void PutRecoveryProgress(ReturnSetInfo* rows) {
  if (fusion::server::Memory() == nullptr) {
    return;
  }
  const fusion::RecoveryCounters& counters = fusion::server::Memory()->recovery;
  fusion::RecoveryPhase phase = counters.phase.load();
  if (phase == fusion::RecoveryPhase::kNone) {
    return;
  }
  Row row;
  row.Text(NameOf(phase));
  row.Long(counters.redo_bytes.load());
  row.Long(counters.redo_total.load());
  row.Long(counters.pages_written.load());
  row.PutInto(rows);
}

void PutStorage(ReturnSetInfo* rows) {
  if (fusion::server::Memory() == nullptr) {
    return;
  }
  const fusion::server::SharedMemory& memory = *fusion::server::Memory();
  OpenState state = memory.state.load(std::memory_order_acquire);
  bool failed = state == OpenState::kFailed || state == OpenState::kBroken;
  Row row;
  row.Text(guc::fusion_storage);
  row.Text(NameOf(state));
  row.Text(failed ? memory.reason.message : "");
  row.Int(memory.users.load());
  row.Time(memory.opened_at);
  row.Long(static_cast<uint64_t>(memory.recovery_us));
  row.Long(memory.recovery_records);
  row.Long(memory.recovery_applied);
  row.Long(memory.recovery_bytes);
  row.Int(memory.recovery_torn_pages);
  row.Long(memory.recovery_committed);
  row.Long(memory.recovery_aborted);
  row.PutInto(rows);
}

void PutCache(ReturnSetInfo* rows, Engine& engine) {
  fusion::Cache::Usage usage = engine.storage.pages().Count();
  const fusion::CacheShared& shared = engine.storage.pages().shared();
  fusion::GateCounters gate = shared.gate.Counters();
  Row row;
  for (uint32_t count : {usage.frames, usage.used, usage.dirty, usage.pinned}) {
    row.Long(count);
  }
  for (uint64_t count :
       {shared.hits.load(), shared.misses.load(), shared.evictions.load(), shared.written.load(),
        shared.written_by_demand.load(), shared.batches.load(), gate.shared + gate.exclusive,
        gate.returned, gate.refused, shared.read_ahead.load()}) {
    row.Long(count);
  }
  row.PutInto(rows);
}

void PutRedo(ReturnSetInfo* rows, Engine& engine) {
  const fusion::RedoShared& redo = engine.storage.shared().redo;
  Row row;
  for (uint64_t count :
       {redo.incarnation.load(), redo.insert.load(), redo.durable.load(), redo.records.load(),
        redo.flushes.load(), redo.flush_waits.load(), redo.ring_full.load()}) {
    row.Long(count);
  }
  row.PutInto(rows);
}

void PutCheckpoint(ReturnSetInfo* rows, Engine& engine) {
  const fusion::StorageShared& shared = engine.storage.shared();
  uint64_t end = shared.redo.insert.load();
  uint64_t checkpoint = shared.checkpoint.load();
  Row row;
  row.Long(checkpoint);
  row.Long(end > checkpoint ? end - checkpoint : 0);
  row.Long(shared.checkpoints.load());
  row.Time(fusion::server::Memory()->checkpoint_at.load());
  row.PutInto(rows);
}

void PutTransactions(ReturnSetInfo* rows, Engine& engine) {
  Row row;
  row.Long(engine.storage.shared().next_transaction.load());
  row.Long(engine.storage.shared().scn.load());
  row.Long(engine.transactions.Horizon().value());
  row.Long(engine.transactions.OldestUnresolved());
  row.PutInto(rows);
}

using Put = void (*)(ReturnSetInfo*, Engine&);

// No row unless the storage is open.
Datum OneRow(FunctionCallInfo fcinfo, Put put) {
  ReturnSetInfo* rows = BeginRows(fcinfo);
  Engine* engine = fusion::server::UseIfOpen();
  if (engine != nullptr) {
    put(rows, *engine);
  }
  return 0;
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_storage) {
  pgquorum::api::PutStorage(pgquorum::api::BeginRows(fcinfo));
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_fusion_repairs) {
  const auto* memory = pgquorum::fusion::server::Memory();
  PG_RETURN_INT64(memory == nullptr ? 0 : static_cast<int64>(memory->repairs.load()));
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_recovery_progress) {
  pgquorum::api::PutRecoveryProgress(pgquorum::api::BeginRows(fcinfo));
  return 0;
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_cache) {
  return pgquorum::api::OneRow(fcinfo, pgquorum::api::PutCache);
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_redo) {
  return pgquorum::api::OneRow(fcinfo, pgquorum::api::PutRedo);
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_checkpoint) {
  return pgquorum::api::OneRow(fcinfo, pgquorum::api::PutCheckpoint);
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_transactions) {
  return pgquorum::api::OneRow(fcinfo, pgquorum::api::PutTransactions);
}
