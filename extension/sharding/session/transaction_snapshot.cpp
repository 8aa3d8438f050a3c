#include "extension/sharding/session/transaction_snapshot.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/common_snapshot.h"
#include "extension/sharding/session/exported_snapshot.h"
#include "extension/sharding/session/participant.h"
#include "pgcommon/internal_table.h"

extern "C" {
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::sharding {
namespace {

struct TransactionSnapshot {
  enum class State : uint8_t { kNotTaken, kTaken, kImportedWithoutGroups };

  State state = State::kNotTaken;
  GroupSet groups;
  bool used = false;
};

TransactionSnapshot g_kept;

// These scan with snapshots of their own, and need their groups outside a transaction block.
bool RunsMaintenance() {
  const CommandTag tag = ActivePortal == nullptr ? CMDTAG_UNKNOWN : ActivePortal->commandTag;
  return !IsTransactionBlock() && (tag == CMDTAG_CREATE_INDEX || tag == CMDTAG_DROP_INDEX ||
                                   tag == CMDTAG_REINDEX || tag == CMDTAG_VACUUM);
}

// There was no group at which to take the snapshot, and a later one would show later commits.
bool PredatesGroups() {
  return XactIsoLevel == XACT_REPEATABLE_READ &&
         !pg::HasInternalRow("shard_group", InvalidOid, 0, GetTransactionSnapshot());
}

}  // namespace

// A group that also coordinates does not pass a snapshot on: it could come back.
bool TakesSnapshotsAhead() {
  return *Preloaded().atomic_reads && MyBackendType == B_BACKEND && !IsInParallelMode() &&
         !RunsMaintenance() && !std::string_view(application_name).starts_with("pgquorum shard ") &&
         !ActiveGroups().empty();
}

void BeginTransactionSnapshot(Snapshot copy, GroupSet needed) {
  if (g_kept.state != TransactionSnapshot::State::kNotTaken || !TakesSnapshotsAhead()) {
    return;
  }
  // Also after an error: a later snapshot would be of another time.
  g_kept.state = TransactionSnapshot::State::kTaken;
  if (!Preloaded().gate_is_open()) {
    return;
  }
  const GroupSet others = BeginWhereAvailable(ActiveGroups() - needed);
  // A chunk that moves before the pin gives 40001. A dump cannot try again, and a group of release
  // 0.2.0 would not notice.
  bool pins = !needed.empty() || strcmp(application_name, "pg_dump") == 0;
  for (const int group : others) {
    pins = pins || !At(group).Supports(GroupLevel::kOperations);
  }
  if (pins) {
    PinChunks(LockKind::kAllChunks);
  }
  g_kept.groups = TakeCommonSnapshot(kTransactionSnapshot, needed, others, copy);
  AdvanceSnapshot(GetTransactionSnapshot(), *copy);
}

void ImportTransactionSnapshot(const char* name) {
  g_kept.state = TransactionSnapshot::State::kImportedWithoutGroups;
  if (IsolationIsSerializable() || !Preloaded().gate_is_open()) {
    return;
  }
  if (const std::optional<GroupSet> groups = ImportAtGroups(name)) {
    g_kept = {TransactionSnapshot::State::kTaken, *groups};
  }
}

void RequireTransactionSnapshot(GroupSet groups) {
  const bool first_use = !std::exchange(g_kept.used, true);
  if (!IsolationUsesXactSnapshot() || (!first_use && (groups - g_kept.groups).empty())) {
    return;
  }
  for (const int group : groups) {
    At(group);  // its refusals say more
  }
  if (g_kept.state == TransactionSnapshot::State::kImportedWithoutGroups) {
    Unsupported(
        "the imported snapshot does not cover distributed tables",
        "Export it with pg_export_snapshot() at REPEATABLE READ, and import it at that level.");
  }
  PinChunks(LockKind::kAllChunks);
  if (g_kept.state == TransactionSnapshot::State::kNotTaken && PredatesGroups()) {
    g_kept.state = TransactionSnapshot::State::kTaken;
  }
  if (g_kept.state == TransactionSnapshot::State::kNotTaken) {
    const GroupSet others =
        IsolationIsSerializable() ? GroupSet() : BeginWhereAvailable(ActiveGroups() - groups);
    g_kept.groups = TakeCommonSnapshot(kTransactionSnapshot, groups, others, nullptr);
    g_kept.state = TransactionSnapshot::State::kTaken;
  }
  if (const GroupSet missing = groups - g_kept.groups; !missing.empty()) {
    RaiseNotInSnapshot(missing.front());
  }
}

bool HasUsedGroups() {
  return g_kept.used || !(IsolationIsSerializable() ? Participants() : Writers()).empty();
}

GroupSet TransactionSnapshotGroups() {
  return g_kept.groups;
}

void ResetTransactionSnapshot() {
  g_kept = {};
}

void RaiseNotInSnapshot(int group) {
  At(group).Connect();
  At(group).AwaitSettled();
  ereport(ERROR,
          (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
           errmsg("shard group \"%s\" was not available when the transaction took its snapshot",
                  At(group).name()),
           errhint("Run the transaction again.")));
  pg_unreachable();
}

}  // namespace pgquorum::sharding
