#include "extension/fusion/instance/primary_calls.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_sequence.h"
#include "commands/sequence.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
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

void Reserve(const CallArguments& arguments, HelperReply& reply) {
  ReservedValues values;
  const Status status = pg::Try([&] {
    SetConfigOption("synchronous_commit", "on", PGC_USERSET, PGC_S_OVERRIDE);
    StartTransactionCommand();
    values = DrawValues(static_cast<Oid>(arguments[2]), static_cast<uint32_t>(arguments[3]));
    AwaitAllWalAtQuorum();
    GetTopTransactionId();  // so the commit checks that this node is still the primary
    CommitTransactionCommand();
  });
  const std::string bytes = EncodeReply(status.ok() ? Result<ReservedValues>(values) : status);
  reply.size = static_cast<uint32_t>(bytes.copy(reply.bytes.data(), reply.bytes.size()));
  reply.ready.store(true);
}

[[noreturn]] void ReserveMain(std::size_t place) {
  CallArguments arguments;
  memcpy(arguments.data(), MyBgworkerEntry->bgw_extra, sizeof(arguments));
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(static_cast<Oid>(arguments[1]), InvalidOid, 0);
  Reserve(arguments, Member().replies[place]);
  ServerWaits().WakeService();
  proc_exit(0);
}

}  // namespace

Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count) {
  const Result<std::string> reply =
      Client().CallPrimary({kReserveValues, database, sequence, count});
  if (!reply.ok()) {
    return reply.status();
  }
  ByteReader in(reply.value());
  const std::string sqlstate(in.Raw(kSqlstateBytes));
  if (in.ok() && sqlstate != "00000") {
    return Status::Error(sqlstate, std::string(in.Raw(in.remaining())));
  }
  const ReservedValues values = {in.I64(), in.I64(), in.U32()};
  return in.Finished() && values.count > 0
             ? Result<ReservedValues>(values)
             : Status::Error("RX321", "the primary's range of a sequence cannot be read");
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

void PrimaryCalls::Start(Service& service, std::size_t place) {
  const Service::Call call = waiting_.front();
  waiting_.pop_front();
  BackgroundWorker worker =
      pg::Helper("pgquorum", "pgquorum_fusion_sequence_main", "pgquorum fusion sequence");
  worker.bgw_notify_pid = 0;
  worker.bgw_main_arg = UInt64GetDatum(place);
  memcpy(worker.bgw_extra, call.arguments.data(), sizeof(call.arguments));
  Member().replies[place].ready.store(false);
  BackgroundWorkerHandle* helper = nullptr;
  if (RegisterDynamicBackgroundWorker(&worker, &helper)) {
    running_[place] = Running{call, helper};
    return;
  }
  service.Reply(
      call, EncodeReply(Status::Error(
                "53400", "the primary needs a higher max_worker_processes to serve a sequence")));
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
  } else if (a[0] == kReserveValues) {
    waiting_.push_back(call);
  } else {
    service.Reply(call, EncodeReply(Status::Error("0A000", "the primary runs an older pgquorum")));
  }
}

void PrimaryCalls::Continue(Service& service) {
  for (std::size_t place = 0; place < running_.size(); ++place) {
    std::optional<Running>& running = running_[place];
    const HelperReply& reply = Member().replies[place];
    pid_t pid = 0;
    if (running &&
        (reply.ready.load() || GetBackgroundWorkerPid(running->helper, &pid) == BGWH_STOPPED)) {
      service.Reply(running->call, reply.ready.load()
                                       ? std::string(reply.bytes.data(), reply.size)
                                       : EncodeReply(Status::Error(
                                             "40001", "the primary could not serve a sequence")));
      pfree(running->helper);
      running.reset();
    }
    if (!running && !waiting_.empty()) {
      Start(service, place);
    }
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_sequence_main(Datum);
void pgquorum_fusion_sequence_main(Datum place) {
  pgquorum::fusion::server::ReserveMain(DatumGetUInt64(place));
}
