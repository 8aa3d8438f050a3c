// The C functions of sql/sharding/catalog.sql.
#include "pgcommon/remote/conninfo.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/commit_position.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/remote_error.h"
#include "extension/sharding/shard/server.h"
#include "extension/sharding/standby/reports.h"
#include "extension/sharding/standby/revocation.h"
#include "extension/sharding/table/access_method.h"
#include "pgcommon/exact_text.h"
#include "pgcommon/remote/restricted_login.h"
#include "pgcommon/capabilities.h"
#include "pgcommon/shmem.h"

extern "C" {
#include "access/xlog.h"
#include "commands/trigger.h"
#include "utils/pg_lsn.h"
}

#include <cinttypes>

namespace pgquorum::sharding {
namespace {

char* TextArgument(FunctionCallInfo fcinfo, int index) {
  return text_to_cstring(PG_GETARG_TEXT_PP(index));
}

Datum TextOrNull(FunctionCallInfo fcinfo, const char* value) {
  fcinfo->isnull = value == nullptr;
  return value == nullptr ? 0 : CStringGetTextDatum(value);
}

int GroupArgument(FunctionCallInfo fcinfo) {
  return static_cast<int>(PG_GETARG_UINT32(0) % kMaxGroups);
}

}  // namespace

PGQUORUM_FUNCTION(pgquorum_distributed_handler) {
  static_cast<void>(fcinfo);
  PG_RETURN_POINTER(DistributedRoutine());
}

PGQUORUM_FUNCTION(pgquorum_fragment) {
  elog(ERROR, "function %u stands only in plans", fcinfo->flinfo->fn_oid);
}

PGQUORUM_FUNCTION(pgquorum_shard_call) {
  ReportCommitPositions();
  PG_RETURN_BYTEA_P(ServeRequest(PG_GETARG_BYTEA_PP(0)));
}

PGQUORUM_FUNCTION(pgquorum_shard_timeline) {
  static_cast<void>(fcinfo);
  RequireServingPrimary();
  // A coordinator's resolver comes here every few seconds.
  pgquorum::capabilities::NoteUse(pgquorum::capabilities::Capability::kSharding,
                                  pgquorum::shmem::BootTimeNs());
  PG_RETURN_INT64(GetWALInsertionTimeLine());
}

PGQUORUM_FUNCTION(pgquorum_shard_has_commit) {
  RequireServingPrimary();
  PG_RETURN_BOOL(HasCommit(static_cast<uint64>(PG_GETARG_INT64(0)), PG_GETARG_LSN(1)));
}

PGQUORUM_FUNCTION(pgquorum_unrecorded_commit) {
  return TextOrNull(fcinfo, UnrecordedCommit(GroupArgument(fcinfo)));
}

PGQUORUM_FUNCTION(pgquorum_standby_commit) {
  return TextOrNull(fcinfo,
                    StandbyCommit(GroupArgument(fcinfo), DatumGetUInt64(PG_GETARG_DATUM(1))));
}

PGQUORUM_FUNCTION(pgquorum_forget_commit_position) {
  GroupSlot& slot = SlotOfGroup(GroupArgument(fcinfo));
  slot.commit_lsn = 0;
  slot.commit_timeline = 0;
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_is_new_table) {
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  const bool is_new = table->rd_createSubid != InvalidSubTransactionId;
  table_close(table, NoLock);
  PG_RETURN_BOOL(is_new);
}

PGQUORUM_FUNCTION(pgquorum_at_group) {
  RefuseOnStandby("manage distributed tables");
  return TextOrNull(fcinfo, RunSql(GroupArgument(fcinfo), TextArgument(fcinfo, 1),
                                   PG_GETARG_BOOL(2) ? Access::kWrite : Access::kRead));
}

// The groups work at once, each on one chunk at a time.
PGQUORUM_FUNCTION(pgquorum_at_chunks_alone) {
  const std::optional<Table> table = FindTable(PG_GETARG_OID(0));
  if (!table) {
    elog(ERROR, "relation %u is not distributed", PG_GETARG_OID(0));
  }
  GroupSet busy;
  // An error is raised when all have answered, so that its handler finds no statement running.
  const auto finish = [&busy] {
    for (const int group : busy) {
      At(group).AwaitAnswer();
    }
    for (const int group : std::exchange(busy, {})) {
      At(group).Receive();
    }
  };
  for (int chunk = table->is_reference() ? kReferenceChunk : 0; chunk < table->chunks; ++chunk) {
    for (const int group :
         table->is_reference() ? ActiveGroups() : GroupSet::Of(GroupOfChunk(chunk))) {
      if (busy.Has(group)) {
        finish();
      }
      At(group).AwaitSettled();
      At(group).Send(psprintf("%s %s.%s", TextArgument(fcinfo, 1), ChunkSchema(chunk),
                              TextArgument(fcinfo, 2)));
      busy.Add(group);
    }
  }
  finish();
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_ask_group) {
  RequirePrimary();
  static Link link;  // the next call closes what an error leaves
  const int timeout_ms = PG_GETARG_INT32(5);
  // Each host is tried only once.
  const char* conninfo =
      psprintf("connect_timeout=%d %s", Max(timeout_ms / 3000, 2), TextArgument(fcinfo, 1));
  const GroupAddress address = {TextArgument(fcinfo, 0), "", conninfo, TextArgument(fcinfo, 2),
                                TextArgument(fcinfo, 3)};
  if (StringInfo failures = makeStringInfo(); !link.OpenPrimary(address, failures)) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("could not reach the primary of shard group \"%s\"", address.name),
                    errdetail_internal("%s", pchomp(failures->data)),
                    errhint("Its database needs the extension pgquorum, and the user must be a "
                            "member of pgquorum_shard.")));
  }
  const bool succeeded = link.Run(TextArgument(fcinfo, 4), timeout_ms);
  link.Disconnect();
  if (!succeeded) {
    RaiseRemoteError(link.result(), address.name);
  }
  return TextOrNull(fcinfo,
                    PQntuples(link.result()) > 0 ? PQgetvalue(link.result(), 0, 0) : nullptr);
}

PGQUORUM_FUNCTION(pgquorum_normal_conninfo) {
  List* options = remote::ParseConninfo(remote::ConninfoOfCaller(TextArgument(fcinfo, 0)));
  return TextOrNull(fcinfo, options == NIL ? nullptr : remote::FormatConninfo(options));
}

PGQUORUM_FUNCTION(pgquorum_coordinator_state) {
  RequirePrimary();
  const Coordinator self = Self();
  return TextOrNull(fcinfo, psprintf(R"({"id": "%)" PRIx64 R"(", "epoch": %)" PRIu64
                                     R"(, "lossless_since": %)" PRIu64 "}",
                                     self.id, self.epoch, self.lossless_since));
}

PGQUORUM_FUNCTION(pgquorum_group_status) {
  const int group = GroupArgument(fcinfo);
  if (RecoveryInProgress() || OwnSlot().resolver_pid == 0) {
    return TextOrNull(fcinfo, "unknown");
  }
  // It has just answered, so it must not be given up as unavailable.
  if (PendingCheck(group) != nullptr) {
    return TextOrNull(fcinfo, "resolving");
  }
  return TextOrNull(fcinfo, GroupSet{OwnSlot().unreachable}.Has(group) ? "unavailable"
                            : IsSettled(group)                         ? "available"
                                                                       : "resolving");
}

PGQUORUM_FUNCTION(pgquorum_pending_check) {
  return TextOrNull(fcinfo, PendingCheck(GroupArgument(fcinfo)));
}

// A new group has no branches, and the resolver does not see it before the commit.
PGQUORUM_FUNCTION(pgquorum_reset_group) {
  GroupSlot& slot = SlotOfGroup(GroupArgument(fcinfo));
  slot.timeline = 0;
  slot.settled = ++slot.doubts + (PG_GETARG_BOOL(1) ? 1 : 0);
  WakeResolver();
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_wake_resolver) {
  static_cast<void>(fcinfo);
  WakeResolver();
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_wake_backup_check) {
  static_cast<void>(fcinfo);
  Shared().backup_check_wanted = true;
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_lock_chunk) {
  BeginCatalogChange();
  for (const LOCKTAG& tag :
       {TagOf(LockKind::kAllChunks), TagOf(LockKind::kChunk, PG_GETARG_UINT32(0))}) {
    SetLock(tag, AccessExclusiveLock, true);
  }
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_hold_commits) {
  SetLock(TagOf(LockKind::kCommit), ShareLock, PG_GETARG_BOOL(0));
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_hold_all_commits) {
  SetLock(TagOf(LockKind::kAnyCommit), ShareLock, PG_GETARG_BOOL(0));
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_pace_copies) {
  Shared().copy_percent = PG_GETARG_INT32(0);
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_shard_catalog_changed) {
  // The address of a group that does not answer can still be corrected.
  if (CALLED_AS_TRIGGER(fcinfo) &&
      reinterpret_cast<TriggerData*>(fcinfo->context)->tg_relation->rd_id !=
          InternalTable("shard_group")) {
    BeginCatalogChange();
  }
  InvalidateCatalog();
  PG_RETURN_POINTER(nullptr);
}

PGQUORUM_FUNCTION(pgquorum_storage_type) {
  PG_RETURN_OID(StorageType(PG_GETARG_OID(0)));
}

PGQUORUM_FUNCTION(pgquorum_hash_family) {
  PG_RETURN_OID(HashFamily(PG_GETARG_OID(0)));
}

PGQUORUM_FUNCTION(pgquorum_chunk_of_key) {
  const KeyHash hash(get_fn_expr_argtype(fcinfo->flinfo, 0), PG_GETARG_INT32(1));
  PG_RETURN_INT32(hash.ChunkOf(PG_GETARG_DATUM(0), PG_ARGISNULL(0)));
}

PGQUORUM_FUNCTION(pgquorum_stored_missing_value) {
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  const Oid type = TupleDescAttr(table->rd_att, PG_GETARG_INT16(1) - 1)->atttypid;
  bool is_null = false;
  Datum value = getmissingattr(table->rd_att, PG_GETARG_INT16(1), &is_null);
  StringInfo bytes = makeStringInfo();
  ValueCodec(type).Write(bytes, value, is_null);
  table_close(table, AccessShareLock);
  value = ValueCodec(StorageType(type)).Read(bytes, &is_null);
  return TextOrNull(fcinfo, is_null ? nullptr : pg::ExactText(StorageType(type), value));
}

}  // namespace pgquorum::sharding
