#include "extension/router/listener_session.h"

#include "pgcommon/port.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_conversion.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace.h"
#include "commands/async.h"
#include "common/string.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/shmem.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/timeout.h"
}

#include "extension/router/connection_budget.h"
#include "extension/hooks/events.h"
#include "extension/hooks/private_structures.h"
#include "extension/router/notifications.h"
#include "extension/router/router_channel.h"
#include "pgcommon/ask.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/shmem.h"
#include "extension/hooks/interfaces.h"
#include "extension/guards/notification_senders.h"

namespace pgquorum::router::server {
namespace {

constexpr uint64_t kSealHoldNs = (kSealLeaseMs + 5000) * 1'000'000;

std::vector<int32_t> g_client_encodings;

// Terminated; empty if the encoding lacks a character.
std::string Converted(std::string_view text, Oid conversion, int encoding) {
  std::string source(text);
  std::string result(text.size() * MAX_CONVERSION_GROWTH + 1, '\0');
  const int size = static_cast<int>(text.size());
  const int done = pg_do_encoding_conversion_buf(
      conversion, GetDatabaseEncoding(), encoding, reinterpret_cast<unsigned char*>(source.data()),
      size, reinterpret_cast<unsigned char*>(result.data()), static_cast<int>(result.size()), true);
  result.resize(done == size ? strlen(result.c_str()) + 1 : 0);
  return result;
}

// The queue begins at zero with each start of the server, and only a primary adds to it.
QueueState ReadQueueState() {
  StartTransactionCommand();
  const char* size = pg::QueryAsSuperuser(
      "SELECT size FROM pg_catalog.pg_get_shmem_allocations() "
      "WHERE name OPERATOR(pg_catalog.=) 'Async Queue Control'");
  const shared::Root& root = *shmem::Attach();
  QueueState state{true, {root.gate.epoch_generation.load(), root.gate.epoch_number.load()}};
  if (bool found = false; size != nullptr) {
    const auto& head = *static_cast<hooks::NotifyQueueHead*>(
        ShmemInitStruct("Async Queue Control", strtoul(size, nullptr, 10), &found));
    LWLockAcquire(NotifyQueueLock, LW_SHARED);
    state.used = head.page != 0 || head.offset != 0;
    LWLockRelease(NotifyQueueLock);
  }
  CommitTransactionCommand();
  return state;
}

// Whoever may drop the database may end this session, which is in the way of that.
void BelongToDatabaseOwner() {
  StartTransactionCommand();
  if (HeapTuple row = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId))) {
    MyProc->roleId = reinterpret_cast<Form_pg_database>(GETSTRUCT(row))->datdba;
    ReleaseSysCache(row);
  }
  CommitTransactionCommand();
}

// Also those whose signal has not come yet.
void PassAllNotifications() {
  notifyInterruptPending = true;
  ProcessNotifyInterrupt(false);
}

class ListenerSession {
 public:
  void Turn() {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
    }
    std::optional<std::string_view> request = PollRequest();
    for (; request && !request->empty(); request = PollRequest()) {
      if (static_cast<Topic>(request->front()) == Topic::kSeal) {
        EndSeal();
      } else {
        Change(Decode<ChannelChange>(request->substr(1)).value_or(ChannelChange()));
      }
    }
    if (!request) {
      // The router may still trust the seal.
      while (seal_ != Seal::kNone && shmem::BootTimeNs() < hold_until_ns_) {
        Pause(100);
      }
      proc_exit(0);
    }
    ProcessNotifyInterrupt(false);
    FollowSwitchover();
    WaitForRouter(1000);
  }

 private:
  enum class Seal : uint8_t { kNone, kHeld, kRevoked };

  void Change(const ChannelChange& change) {
    g_client_encodings = change.encodings;
    if (!change.listen.empty() || !change.unlisten.empty()) {
      StartTransactionCommand();
      for (const std::string& channel : change.listen) {
        Async_Listen(channel.c_str());
      }
      for (const std::string& channel : change.unlisten) {
        Async_Unlisten(channel.c_str());
      }
      CommitTransactionCommand();
    }
    if (!queue_) {
      queue_ = ReadQueueState();
    }
    PassAllNotifications();
    Report(Topic::kChannels, *queue_);
  }

  void FollowSwitchover() {
    const bool sealing = shmem::RouterMemory().sealing;
    if (seal_ == Seal::kNone && sealing && queue_) {
      BlockNotifications();
      PassAllNotifications();
      Report(Topic::kSeal, true);
      pq_flush();
      hold_until_ns_ = shmem::BootTimeNs() + kSealHoldNs;
      seal_ = Seal::kHeld;
    } else if (seal_ == Seal::kHeld && !sealing) {
      Report(Topic::kSeal, false);
      seal_ = Seal::kRevoked;
    } else if (shmem::BootTimeNs() >= hold_until_ns_) {
      EndSeal();
    }
    shmem::OwnRouterSlot().sealed = seal_ == Seal::kHeld;
  }

  void EndSeal() {
    if (seal_ == Seal::kRevoked) {
      UnblockNotifications();
      seal_ = Seal::kNone;
    }
  }

  std::optional<QueueState> queue_;
  Seal seal_ = Seal::kNone;
  uint64_t hold_until_ns_ = 0;
};

}  // namespace

void PrepareListenerSession() {
  AdmitLastingUse();
  pg::SetAtLogin("application_name", "pgquorum listener");
  pg::SetAtLogin("client_encoding", "SQL_ASCII");
  pg::SetAtLogin("default_transaction_isolation", "read committed");
  pg::SetAtLogin("lock_timeout", "0");
  pg::SetAtLogin("search_path", "pg_catalog");
  if (GetConfigOption("event_triggers", true, false) != nullptr) {
    pg::SetAtLogin("event_triggers", "off", PGC_SUSET);
  }
}

void RunListenerSession() {
  // Every error ends the process, so none crosses a destructor.
  ExitOnAnyError = true;
  disable_all_timeouts(false);
  MemoryContextSwitchTo(TopMemoryContext);
  BelongToDatabaseOwner();
  guards::TranslateSenders();
  hooks::g_fusion.register_listener();
  pg::Boundary([] {
    for (ListenerSession session;;) {
      session.Turn();
    }
  });
  proc_exit(1);
}

void PassNotification(std::string_view body) {
  uint32_t sender = 0;
  memcpy(&sender, body.data(), sizeof sender);
  Notification notification{pg_ntoh32(sender), std::string(body.substr(sizeof sender)), {}};
  const char* channel = notification.text.c_str();
  const char* payload = strchr(channel, '\0') + 1;
  const bool ascii = pg_is_ascii(channel) && pg_is_ascii(payload);
  for (const int32_t encoding : g_client_encodings) {
    if (const Oid conversion =
            ascii ? InvalidOid
                  : FindDefaultConversion(PG_CATALOG_NAMESPACE, GetDatabaseEncoding(), encoding)) {
      const std::string first = Converted(channel, conversion, encoding);
      const std::string second = Converted(payload, conversion, encoding);
      notification.conversions.push_back(
          {encoding, first.empty() || second.empty() ? "" : first + second});
    }
  }
  Report(Topic::kNotification, notification);
}

}  // namespace pgquorum::router::server
