#include "extension/sharding/shard/server.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/shard/barrier.h"
#include "extension/sharding/shard/branches.h"
#include "extension/sharding/shard/chunk_writer.h"
#include "extension/sharding/shard/cursor.h"
#include "extension/sharding/shard/ownership.h"
#include "extension/sharding/shard/primary_settings.h"
#include "extension/sharding/shard/primary_snapshot.h"
#include "extension/sharding/standby/admission.h"
#include "pgcommon/guard.h"
#include "pgcommon/installed_version.h"
#include "pgcommon/port.h"
#include "extension/sharding/shard/load.h"

extern "C" {
#include "commands/trigger.h"
#include "executor/spi.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::sharding {
namespace {

// What a number of the coordinator stands for.
struct Held {
  int number;
  Snapshot snapshot;
  ShardCursor* cursor;
};

List* g_held = NIL;
bool g_serving = false;

Held* FindHeld(int number) {
  for (Held* held : Each<Held>(g_held)) {
    if (held->number == number) {
      return held;
    }
  }
  return nullptr;
}

void ReleaseHeld(int number) {
  if (Held* held = FindHeld(number)) {
    g_held = list_delete_ptr(g_held, held);
    if (held->cursor != nullptr) {
      held->cursor->Close();
    } else {
      UnregisterSnapshotFromOwner(held->snapshot, TopTransactionResourceOwner);
    }
    pfree(held);
  }
}

void Hold(int number, Snapshot snapshot, ShardCursor* cursor) {
  ReleaseHeld(number);
  InContext(TopTransactionContext, [&] {
    g_held = lcons(
        &(*New<Held>() = {number, RegisterSnapshotOnOwner(snapshot, TopTransactionResourceOwner),
                          cursor}),
        g_held);
  });
}

template <typename T>
T HeldAs(int number, T Held::*kind) {
  const Held* held = FindHeld(number);
  if (held == nullptr || held->*kind == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("there is no cursor or snapshot %d", number)));
  }
  return held->*kind;
}

ShardCursor* CursorToFill(int number) {
  if (FindHeld(number) == nullptr) {
    Hold(number, nullptr, ShardCursor::Make());
  }
  return HeldAs(number, &Held::cursor);
}

class Request {
 public:
  Request(StringInfo in, StringInfo out) : in_(in), out_(out) {}

  void Run() {
    while (in_->cursor < in_->len) {
      CHECK_FOR_INTERRUPTS();
      const auto op = Get<Op>(in_);
      if (IsChunkOperation(op)) {
        RunOnChunk(op);
      } else {
        RunOther(op);
      }
    }
    CloseChunks();
    if (imported_.snapshot != nullptr) {
      AtEOXact_GUC(true, settings_level_);
      imported_.RequireSameTimeline();
    }
    // Without a block, the transaction would commit with this statement.
    if ((wrote_ || g_held != NIL) && !IsTransactionBlock()) {
      BeginTransactionBlock();
    }
  }

 private:
  ChunkWriter& WriterOf(int table, int chunk) {
    for (ChunkWriter* writer : Each<ChunkWriter>(writers_)) {
      if (writer->Is(table, chunk)) {
        return *writer;
      }
    }
    if (executor_ == nullptr) {
      PreventCommandIfReadOnly("a write to a chunk");
      executor_ = CreateExecutorState();
      AfterTriggerBeginQuery();
    }
    auto* writer = new (palloc(sizeof(ChunkWriter))) ChunkWriter(executor_, table, chunk);
    writers_ = lappend(writers_, writer);
    return *writer;
  }

  void RunOnChunk(Op op) {
    wrote_ = true;
    // The coordinator locks the conflicting row next, so its tid must not be reused.
    if (op == Op::kUpsert) {
      Hold(kNewSnapshot, GetActiveSnapshot(), nullptr);
    }
    const int table = Get(in_);
    const Held* snapshot = FindHeld(kTransactionSnapshot);
    WriterOf(table, Get(in_))
        .Run(op, in_, out_, snapshot == nullptr ? nullptr : snapshot->snapshot);
  }

  void CloseChunks() {
    if (executor_ == nullptr) {
      return;
    }
    for (ChunkWriter* writer : Each<ChunkWriter>(std::exchange(writers_, NIL))) {
      writer->Flush();
    }
    AfterTriggerEndQuery(executor_);
    ExecResetTupleTable(executor_->es_tupleTable, false);
    ExecCloseResultRelations(executor_);
    for (ResultRelInfo* target : Each<ResultRelInfo>(executor_->es_opened_result_relations)) {
      table_close(target->ri_RelationDesc, NoLock);
    }
    FreeExecutorState(std::exchange(executor_, nullptr));
  }

  void RunOther(Op op) {
    CloseChunks();
    const int number = Get(in_);
    switch (op) {
      case Op::kRelease:
        return ReleaseHeld(number);
      case Op::kSnapshot:
        return Hold(number,
                    number == kTransactionSnapshot && IsolationIsSerializable()
                        ? GetTransactionSnapshot()
                        : GetLatestSnapshot(),
                    nullptr);
      case Op::kAwaitBranches:
        ExpectMovedChunks();
        return AwaitBranches(number, in_);
      case Op::kWatchCommits:
        return WatchCommits(number);
      case Op::kValidate:
        return Put(out_, EndWatch());
      case Op::kExportSnapshot:
        return PutBytes(out_, ExportSnapshot(HeldAs(number, &Held::snapshot)));
      case Op::kKeepImported:
        DistrustEarlierChecks();
        return Hold(number, GetTransactionSnapshot(), nullptr);
      case Op::kImport:
        return Import(static_cast<Oid>(number));
      case Op::kAdmit:
        return AdmitStandby(number, static_cast<uint64>(pq_getmsgint64(in_)));
      case Op::kInput:
        return CursorToFill(number)->AddInput(in_);
      case Op::kInputRow:
        return HeldAs(number, &Held::cursor)->AddInputRow(in_);
      case Op::kOpen:
        CursorToFill(number)->Open(in_, SnapshotOf(Get(in_)));
        return Fetch(number);
      case Op::kLookUp:
        CursorToFill(number)->LookUp(in_, SnapshotOf(Get(in_)), out_);
        wrote_ = wrote_ || HeldAs(number, &Held::cursor)->wrote();
        return ReleaseHeld(number);
      case Op::kFetch:
        return Fetch(number);
      case Op::kSql:
        wrote_ = wrote_ || number != 0;
        return RunStatement();
      default:
        ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                        errmsg("unknown operation of a coordinator")));
    }
  }

  // For the rest of the request.
  void Import(Oid role) {
    if (SpareProcesses() == 0) {
      ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_RESOURCES),
                      errmsg("this standby is too busy for a share of the primary's query")));
    }
    imported_ = PrimarySnapshot::Read(in_);
    SetUserIdAndSecContext(role, SECURITY_LOCAL_USERID_CHANGE | SECURITY_RESTRICTED_OPERATION);
    settings_level_ = settings_level_ != 0 ? settings_level_ : NewGUCNestLevel();
    ApplyPrimarySettings(in_);
  }

  Snapshot SnapshotOf(int number) const {
    if (number != kNewSnapshot) {
      return HeldAs(number, &Held::snapshot);
    }
    return imported_.snapshot != nullptr ? imported_.snapshot : GetLatestSnapshot();
  }

  void Fetch(int number) {
    ShardCursor* cursor = HeldAs(number, &Held::cursor);
    const bool more = cursor->Fetch(out_);
    wrote_ = wrote_ || cursor->wrote();
    if (!more) {
      ReleaseHeld(number);
    }
  }

  void RunStatement() {
    const char* sql = GetText(in_);
    SPI_connect();
    if (const int outcome = SPI_execute(sql, false, 0); outcome < 0) {
      elog(ERROR, "could not run a coordinator's statement: %s", SPI_result_code_string(outcome));
    }
    const char* value = SPI_tuptable != nullptr && SPI_processed > 0
                            ? SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1)
                            : nullptr;
    PutBytes(out_, value == nullptr ? "" : value);
    Put(out_, GetCurrentCommandId(false));
    SPI_finish();
  }

  StringInfo in_;
  StringInfo out_;
  EState* executor_ = nullptr;
  List* writers_ = NIL;
  PrimarySnapshot imported_;
  int settings_level_ = 0;  // of the imported settings
  bool wrote_ = false;
};

void ReportLevel() {
  static GroupLevel reported = GroupLevel::kBase;
  if (reported == GroupLevel::kObjects || MyProcPort == nullptr) {
    return;
  }
  const GroupLevel level =
      pg::InstalledVersion() == "0.2.0" ? GroupLevel::kOperations : GroupLevel::kObjects;
  if (std::exchange(reported, level) != level) {
    StringInfoData message;
    pq_beginmessage(&message, 'S');
    pq_sendstring(&message, kLevelParameter);
    pq_sendstring(&message, psprintf("%d", static_cast<int>(level)));
    pq_endmessage(&message);
  }
}

}  // namespace

void RequireServingPrimary() {
  if (Preloaded().is_routed()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("a coordinator cannot reach a shard group through a router"),
                    errhint("Give the servers' own ports.")));
  }
  if (!Preloaded().gate_is_open()) {
    ereport(ERROR, (errcode(ERRCODE_CANNOT_CONNECT_NOW),
                    errmsg("this server is not the primary of a cluster")));
  }
  ReportLevel();
}

bytea* ServeRequest(const bytea* request) {
  if (!Preloaded().serves_primary()) {
    RequireServingPrimary();
  }
  StringInfoData in = Reader({VARDATA_ANY(request), VARSIZE_ANY_EXHDR(request)});
  if (Get(&in) != kRequestVersion || g_serving) {
    Unsupported("the request of the coordinator is not understood",
                "Upgrade the shard groups before their coordinator.");
  }
  StringInfoData out;
  pq_begintypsend(&out);
  Oid user = InvalidOid;
  int security = 0;
  GetUserIdAndSecContext(&user, &security);
  const int lock_timeout = std::exchange(LockTimeout, GetBetween(&in, 0, INT_MAX));
  g_serving = true;
  NoteServedTransaction();
  pg::Finally([&] { Request(&in, &out).Run(); },
              [&] {
                g_serving = false;
                LockTimeout = lock_timeout;
                SetUserIdAndSecContext(user, security);
              });
  return pq_endtypsend(&out);
}

bool IsServingRequest() {
  return g_serving;
}

void EndServedTransaction(bool commits) {
  while (commits && g_held != NIL) {
    ReleaseHeld(static_cast<Held*>(linitial(g_held))->number);
  }
  g_held = NIL;
  EndOwnershipChecks();
  ForgetWrittenChunks();
}

}  // namespace pgquorum::sharding
