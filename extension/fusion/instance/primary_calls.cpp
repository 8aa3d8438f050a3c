#include "extension/fusion/instance/primary_calls.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/standby/notifications.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_sequence.h"
#include "commands/sequence.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_stats.h"
#include "pgcommon/guard.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::size_t kSqlstateBytes = 5;
// A helper that waited for one sequence would keep the others waiting. Release 0.2.0 ignores it.
constexpr uint64_t kWithoutWaiting = uint64_t{1} << 32;

// A reply is an SQLSTATE, and then the values or the message.
std::string EncodeReply(const Result<ReservedValues>& values) {
  ByteWriter out;
  if (!values.ok()) {
    out.Raw(values.status().sqlstate());
    out.Raw(values.status().message());
  } else {
    out.Raw("00000");
    out.I64(values.value().first);
    out.I64(values.value().increment);
    out.U32(values.value().count);
  }
  return std::move(out).Take();
}

// Raises. Ends where another session has drawn a value in between.
ReservedValues DrawValues(Oid sequence, uint32_t count) {
  ReservedValues values = {nextval_internal(sequence, false), 0, 1};
  HeapTuple row = SearchSysCache1(SEQRELID, ObjectIdGetDatum(sequence));
  const FormData_pg_sequence form = *reinterpret_cast<Form_pg_sequence>(GETSTRUCT(row));
  ReleaseSysCache(row);
  values.increment = form.seqincrement;
  for (int64_t next = values.first; values.count < count; ++values.count) {
    if (__builtin_add_overflow(next, form.seqincrement, &next) || next > form.seqmax ||
        next < form.seqmin || nextval_internal(sequence, false) != next) {
      break;
    }
  }
  return values;
}

// Raises.
ReservedValues ServeSequence(const CallArguments& arguments) {
  const auto sequence = static_cast<Oid>(arguments[2]);
  const bool sets = arguments[0] == kSetValue;
  if ((sets || (arguments[3] & kWithoutWaiting) != 0) &&
      !ConditionalLockRelationOid(sequence, RowExclusiveLock)) {
    ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("the sequence is locked")));
  }
  ResetSequenceCaches();  // setval() does not reach the values that an earlier call has cached
  ReservedValues values;
  if (sets) {
    OidFunctionCall3(F_SETVAL_REGCLASS_INT8_BOOL, ObjectIdGetDatum(sequence),
                     UInt64GetDatum(arguments[3]), BoolGetDatum(arguments[2] >> 32 != 0));
  } else {
    values = DrawValues(sequence, static_cast<uint32_t>(arguments[3]));
  }
  AwaitAllWalAtQuorum();
  GetTopTransactionId();  // so the commit checks that this node is still the primary
  return values;
}

void ServeCall(CallMailbox& mailbox) {
  ReservedValues values;
  const Status status = pg::Try([&] {
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
    if (mailbox.arguments[0] == kNotify) {
      SendNotifyBatch({mailbox.bytes.data(), mailbox.size});
    } else {
      values = ServeSequence(mailbox.arguments);
    }
    CommitTransactionCommand();
  });
  AbortOutOfAnyTransaction();
  const std::string bytes = EncodeReply(status.ok() ? Result<ReservedValues>(values) : status);
  mailbox.size = static_cast<uint32_t>(bytes.copy(mailbox.bytes.data(), mailbox.bytes.size()));
}

[[noreturn]] void ServeCalls(CallMailbox& mailbox) {
  pqsignal(SIGTERM, die);
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(static_cast<Oid>(mailbox.arguments[1]), InvalidOid, 0);
  SetConfigOption("synchronous_commit", "on", PGC_USERSET, PGC_S_OVERRIDE);
  SetConfigOption("default_transaction_read_only", "off", PGC_USERSET, PGC_S_OVERRIDE);
  for (; AwaitOrder(mailbox); FinishOrder(mailbox)) {
    ServeCall(mailbox);
  }
  proc_exit(0);
}

Result<ReservedValues> AskPrimary(const CallArguments& arguments, std::string_view body = {}) {
  const Result<std::string> reply = Client().CallPrimary(arguments, body);
  if (!reply.ok()) {
    return reply.status();
  }
  ByteReader in(reply.value());
  const std::string sqlstate(in.Raw(kSqlstateBytes));
  if (in.ok() && sqlstate != "00000") {
    return Status::Error(sqlstate, std::string(in.Raw(in.remaining())));
  }
  const ReservedValues values = {in.I64(), in.I64(), in.U32()};
  return in.Finished() && (values.count > 0 || arguments[0] != kReserveValues)
             ? Result<ReservedValues>(values)
             : Status::Error("RX321", "the primary's reply cannot be read");
}

}  // namespace

Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count) {
  return AskPrimary({kReserveValues, database, sequence, count | kWithoutWaiting});
}

Status SetValueAtPrimary(uint32_t database, uint32_t sequence, int64_t value, bool called) {
  return AskPrimary(
             {kSetValue, database, uint64_t{called} << 32 | sequence, static_cast<uint64_t>(value)})
      .status();
}

Status NotifyAtPrimary(uint32_t database, std::string_view batch) {
  const uint64_t id = Member().self.boot + ++Member().service.waits;
  const uint64_t whole = static_cast<uint64_t>(compat::MyProcNumber()) << 32 | batch.size() << 16;
  for (std::size_t offset = 0;; offset += kMaxCallBodyBytes) {
    Status status =
        AskPrimary({kNotify, database, id, whole | offset}, batch.substr(offset, kMaxCallBodyBytes))
            .status();
    if (!status.ok() || offset + kMaxCallBodyBytes >= batch.size()) {
      return status;
    }
  }
}

// On a standby, only fusion tables have such counts.
void SendRowCounts(Service& service) {
  if (!RecoveryInProgress() || !service.peers().CatalogOwner()) {
    return;
  }
  const auto capped = [](int64_t count) {
    return static_cast<uint64_t>(std::clamp<int64_t>(count, 0, UINT32_MAX));
  };
  compat::ScannedCounts scanned;
  compat::ScanRowCounts(compat::AfterScan::kZero, SIZE_MAX, scanned);
  for (const caches::TableCounts& counts : scanned.tables) {
    service.TellPrimary({kCountRows, uint64_t{counts.database} << 32 | counts.table,
                         capped(counts.dead) << 32 | capped(counts.inserted),
                         capped(counts.changed)});
  }
}

bool PrimaryCalls::HandOut(Service& service, const Service::Call& call) {
  constexpr int kHelpersOfDatabase = 2;
  const auto idle = [](const Helper& h) { return h.process.serves() && !h.call; };
  const auto fits = [&](const Helper& h) {
    return h.process.serves() && h.database == call.arguments[1];
  };
  const auto fitting = std::ranges::count_if(helpers_, fits);
  auto* helper =
      std::ranges::find_if(helpers_, [&](const Helper& h) { return idle(h) && fits(h); });
  if (helper == helpers_.end() && fitting < kHelpersOfDatabase) {
    helper = std::ranges::find_if(helpers_, [](const Helper& h) { return !h.process.started(); });
  }
  if (helper != helpers_.end()) {
    const auto place = static_cast<std::size_t>(helper - helpers_.begin());
    CallMailbox& mailbox = Member().calls[place];
    mailbox.arguments = call.arguments;
    mailbox.size =
        static_cast<uint32_t>(call.body.copy(mailbox.bytes.data(), mailbox.bytes.size()));
    if (helper->process.started() ||
        helper->process.Start(mailbox, place, "pgquorum_fusion_sequence_main",
                              "pgquorum fusion sequence")) {
      helper->database = call.arguments[1];
      helper->call = call;
      helper->process.Order();
      return true;
    }
  }
  if (auto* other = std::ranges::find_if(helpers_, idle); fitting == 0 && other != helpers_.end()) {
    other->process.Dismiss();
  }
  if (std::ranges::any_of(helpers_, [](const Helper& h) { return h.process.started(); })) {
    return false;
  }
  service.Reply(
      call,
      EncodeReply(Status::Error(
          "53400", "the primary needs a higher max_worker_processes to serve other instances")));
  return true;
}

void PrimaryCalls::Enqueue(Service& service, const Service::Call& call) {
  // One of each backend, unless callers have given up.
  if (waiting_.size() < kMaxInstances * static_cast<std::size_t>(MaxBackends)) {
    waiting_.push_back(call);
  } else {
    service.Reply(call, EncodeReply(Status::Error("53400", "too many calls wait for the primary")));
  }
}

// A part comes again when the roster changes, and then possibly to another primary.
void PrimaryCalls::AddToBatch(Service& service, Service::Call call) {
  const std::size_t size = call.arguments[3] >> 16 & UINT16_MAX;
  const std::size_t offset = call.arguments[3] & UINT16_MAX;
  Batch& batch = batches_[ProcessOwner(call.from, call.arguments[3] >> 32)];
  if (batch.id != call.arguments[2]) {
    batch = {call.arguments[2]};
  }
  if (offset > batch.received || size > kMaxNotifyBatchBytes) {
    return service.Reply(
        call, EncodeReply(Status::Error("40001", "the primary lacks a part of the notifications")));
  }
  if (offset == batch.received && offset < size) {
    batch.bytes += call.body;
    batch.received += call.body.size();
    if (batch.received == size) {
      call.body = std::exchange(batch.bytes, {});
      return Enqueue(service, call);
    }
  }
  service.Reply(call, EncodeReply(ReservedValues()));
}

void PrimaryCalls::Add(Service& service, const Service::Call& call) {
  const CallArguments& a = call.arguments;
  if (a[0] == kCountRows) {
    const caches::TableCounts counts = {.database = static_cast<Oid>(a[1] >> 32),
                                        .table = static_cast<Oid>(a[1]),
                                        .dead = static_cast<int64_t>(a[2] >> 32),
                                        .inserted = static_cast<int64_t>(a[2] & UINT32_MAX),
                                        .changed = static_cast<int64_t>(a[3])};
    if (!pg::Try([&] { compat::AddRowCounts(counts); }).ok()) {
      LWLockReleaseAll();  // out of memory, which costs only these counts
    }
  } else if (a[0] == kReserveValues || a[0] == kSetValue) {
    Enqueue(service, call);
  } else if (a[0] == kNotify) {
    notifiers_.Add(call.from);
    AddToBatch(service, call);
  } else {
    service.Reply(call, EncodeReply(Status::Error("0A000", "the primary runs an older pgquorum")));
  }
}

void PrimaryCalls::Continue(Service& service) {
  for (std::size_t place = 0; place < helpers_.size(); ++place) {
    if (Helper& helper = helpers_[place]; helper.call && !helper.process.busy()) {
      const CallMailbox& mailbox = Member().calls[place];
      service.Reply(*helper.call, std::string(mailbox.bytes.data(), mailbox.size));
      helper.call.reset();
    }
  }
  while (!waiting_.empty() && HandOut(service, waiting_.front())) {
    waiting_.pop_front();
  }
}

void PrimaryCalls::WatchNotifiers(const Roster& before, const Roster& now) {
  for (const RosterEntry& life : before.entries) {
    const RosterEntry* present = now.Find(life.incarnation);
    if (notifiers_.Has(life.instance) && (present == nullptr || present->resolved)) {
      notifiers_.Remove(life.instance);
      DisconnectListeners();
    }
  }
}

void PrimaryCalls::Tick(Service& service) {
  for (Helper& helper : helpers_) {
    const bool ended = helper.process.HasEnded();
    if (!helper.call) {
      helper.process.TickUnused();
    } else if (ended && helper.process.busy()) {
      service.Reply(*helper.call, EncodeReply(Status::Error(
                                      "40001", "the primary could not serve this instance")));
      helper.call.reset();
    }
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_sequence_main(Datum);
void pgquorum_fusion_sequence_main(Datum place) {
  namespace server = pgquorum::fusion::server;
  server::ServeCalls(server::Member().calls[DatumGetUInt64(place)]);
}
