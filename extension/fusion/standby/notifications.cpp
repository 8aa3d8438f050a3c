#include "extension/fusion/instance/primary_calls.h"
#include "extension/fusion/instance/remote_waits.h"

#include "extension/fusion/standby/notifications.h"

#include <csignal>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "access/parallel.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/procarray.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/resowner.h"
}

#include "extension/guards/notification_senders.h"
#include "extension/hooks/builtin_table.h"
#include "extension/hooks/events.h"
#include "extension/hooks/messages.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

// As in PostgreSQL, a payload is shorter than this.
constexpr std::size_t kPayloadLimit = BLCKSZ - NAMEDATALEN - 128;

// A batch is a run of notifications, each a sender's id, a channel and a payload.
std::set<std::string> g_notifications;
std::vector<std::pair<std::set<std::string>::iterator, SubTransactionId>> g_notified_in;
bool g_primary_awaits_outcome = false;

Status HandOverNotifications() {
  std::string batch;
  for (const auto& [notification, subtransaction] : g_notified_in) {
    batch += *notification;
  }
  return PrepareNotifyAtPrimary(MyDatabaseId, batch);
}

// Without locks, which could hold up the failover that this may wait for.
void SendOutcomeToPrimary(ResourceReleasePhase phase, bool commit, bool top_level,
                          void* /*argument*/) {
  if (phase != RESOURCE_RELEASE_AFTER_LOCKS || !top_level ||
      !std::exchange(g_primary_awaits_outcome, false)) {
    return;
  }
  pg::ErrorText error = {};
  const bool sent =
      pg::Attempt([commit] { return EndNotifyAtPrimary(MyDatabaseId, commit); }, error);
  QueryCancelPending = false;  // it would report a committed transaction as failed
  if (commit && !sent) {
    ereport(WARNING, (errmsg("the transaction has committed, but its notifications may be lost"),
                      errdetail_internal("%s", error.message)));
  }
  ForgetNotifications(InvalidSubTransactionId);
}

// At the commit it would be too late for the router to move the transaction.
void RequireNotifyingPrimary() {
  static uint64_t tested_in = 0;
  Use();
  const uint64_t reign = CatalogReign();
  if (reign == tested_in) {
    return;
  }
  if (pg::ErrorText error = {}; !pg::Attempt([] { return IdentifyPrimary().status(); }, error)) {
    if (strcmp(error.sqlstate, "0A000") == 0) {
      RaiseNeedsPrimary("execute NOTIFY");
    } else {
      pg::Raise(error);
    }
  }
  tested_in = reign;
}

Datum NotifyAtInstance(PGFunction next, FunctionCallInfo fcinfo) {
  if (!WritesOnStandby() || !UserMayWrite() || IsParallelWorker()) {
    return next(fcinfo);
  }
  const auto argument = [fcinfo](int i) {
    return PG_ARGISNULL(i) ? "" : TextDatumGetCString(PG_GETARG_DATUM(i));
  };
  NotifyOnStandby(argument(0), argument(1));
  PG_RETURN_VOID();
}

// PostgreSQL shows a notification from its own commit on, and the rows are published after that.
void AwaitPublicationBy(int pid) {
  const PGPROC* sender = pid == MyProcPid ? nullptr : BackendPidGetProc(pid);
  if (sender == nullptr) {
    return;
  }
  const auto process = static_cast<uint32_t>(sender - ProcGlobal->allProcs);
  const std::atomic<uint64_t>& unfinished = Slots()[process].oldest_transaction;
  const uint64_t transaction = unfinished.load();
  for (const uint64_t since = ServerWaits().NowUs(); transaction != 0 &&
                                                     !compat::CountsAsInTransaction(process) &&
                                                     unfinished.load() == transaction;) {
    CHECK_FOR_INTERRUPTS();
    PauseInWait(since);
  }
}

int PutWhenPublished(char type, const char* body, std::size_t size) {
  if (uint32_t pid = 0; type == 'A') {
    memcpy(&pid, body, sizeof(pid));
    AwaitPublicationBy(static_cast<int>(pg_ntoh32(pid)));
  }
  return hooks::PassMessage(hooks::MessageFilter::kPublication, type, body, size);
}

}  // namespace

void WrapNotifyOfInstance() {
  hooks::AroundBuiltin<hooks::Layer::kFusion, F_PG_NOTIFY, NotifyAtInstance>();
}

void NotifyOnStandby(const char* channel, const char* payload) {
  const char* fault = channel[0] == '\0'                 ? "channel name cannot be empty"
                      : strlen(channel) >= NAMEDATALEN   ? "channel name too long"
                      : strlen(payload) >= kPayloadLimit ? "payload string too long"
                                                         : nullptr;
  if (fault != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("%s", fault)));
  }
  RequireNotifyingPrimary();
  if (static bool watching = false; !std::exchange(watching, true)) {
    RegisterResourceReleaseCallback(SendOutcomeToPrimary, nullptr);
  }
  const uint32_t sender = DatumGetUInt32(OidFunctionCall0(F_PG_BACKEND_PID));  // or a routed client
  pg::Boundary([&] {
    ByteWriter out;
    out.U32(sender);
    out.Bytes(channel);
    out.Bytes(payload);
    if (const auto [notification, is_new] = g_notifications.insert(std::move(out).Take()); is_new) {
      g_notified_in.emplace_back(notification, GetCurrentSubTransactionId());
    }
  });
}

void PrepareNotifications() {
  if (g_notified_in.empty()) {
    return;
  }
  g_primary_awaits_outcome = true;
  pg::ErrorText error = {};
  for (const uint64_t since = ServerWaits().NowUs(); !pg::Attempt(HandOverNotifications, error);
       PauseInWait(since)) {
    CHECK_FOR_INTERRUPTS();
    if (strcmp(error.sqlstate, "40001") != 0 ||
        std::cmp_greater((ServerWaits().NowUs() - since) / 1000, guc::fusion_transfer_timeout)) {
      pg::Raise(error);
    }
  }
}

void RefuseToPrepareNotifications() {
  if (!g_notified_in.empty()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot PREPARE a transaction that has executed NOTIFY")));
  }
}

void ForgetNotifications(SubTransactionId since) {
  for (; !g_notified_in.empty() && g_notified_in.back().second >= since; g_notified_in.pop_back()) {
    g_notifications.erase(g_notified_in.back().first);
  }
}

void SendNotifyBatch(std::string_view batch) {
  ByteReader in(batch);
  const auto next_text = [&in] {
    const std::string_view text = in.Bytes(kPayloadLimit);
    return text.empty() ? "" : pnstrdup(text.data(), text.size());
  };
  while (in.ok() && in.remaining() != 0) {
    const uint32_t sender = in.U32();
    const char* channel = next_text();
    const char* payload = next_text();
    guards::NameSender(channel, sender);
    OidFunctionCall2(F_PG_NOTIFY, CStringGetTextDatum(channel), CStringGetTextDatum(payload));
  }
}

void DisconnectListeners(Oid database) {
  ++Member().call_counters.notification_losses;
  for (int process = 0; process < MaxBackends; ++process) {
    const PGPROC& backend = ProcGlobal->allProcs[process];
    const int pid = Slots()[static_cast<std::size_t>(process)].listener;
    if (pid != 0 && pid == backend.pid && backend.databaseId == database) {
      ereport(LOG, (errmsg("pgquorum: ending process %d, which may have missed a notification of "
                           "another instance",
                           pid)));
      kill(pid, SIGTERM);
    }
  }
}

void RegisterListener() {
  Slots()[static_cast<std::size_t>(compat::MyProcNumber())].listener = MyProcPid;
  hooks::FilterMessages(hooks::MessageFilter::kPublication, PutWhenPublished);
}

}  // namespace pgquorum::fusion::server
