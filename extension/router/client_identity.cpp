#include "extension/router/client_identity.h"

#include "pgcommon/port.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/typcache.h"
}

#include <arpa/inet.h>
#include <charconv>

#include "extension/router/builtins.h"
#include "extension/router/client_directory.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_session.h"

namespace pgquorum::router::server {
namespace {

// In the unused end of a backend's address. It is thus a part of each snapshot of pg_stat_activity,
// and no query appears under the id of a later client.
struct ClientTag {
  uint64_t lease;
  uint32_t id;
};
constexpr std::size_t kTagOffset = sizeof(sockaddr_storage) - sizeof(ClientTag);

uint32_t g_client = 0;

ClientTag TagOf(const PgBackendStatus& backend) {
  ClientTag tag = {};
  memcpy(&tag, reinterpret_cast<const char*>(&backend.st_clientaddr.addr) + kTagOffset, sizeof tag);
  return tag;
}

SockAddr AddressOf(const ClientSwitch& client) {
  SockAddr address = {};
  auto& v4 = reinterpret_cast<sockaddr_in&>(address.addr);
  auto& v6 = reinterpret_cast<sockaddr_in6&>(address.addr);
  if (inet_pton(AF_INET, client.address.c_str(), &v4.sin_addr) == 1) {
    v4.sin_family = AF_INET;
    v4.sin_port = htons(client.port);
    address.salen = sizeof v4;
  } else if (inet_pton(AF_INET6, client.address.c_str(), &v6.sin6_addr) == 1) {
    v6.sin6_family = AF_INET6;
    v6.sin6_port = htons(client.port);
    address.salen = sizeof v6;
  }
  const ClientTag tag{client.lease, client.id};
  memcpy(reinterpret_cast<char*>(&address.addr) + kTagOffset, &tag, sizeof tag);
  return address;
}

// Our own workers compare what they read with the ids of processes.
bool ShowsClients() {
  return IsUnderPostmaster && shmem::RouterMemory().has_had_clients &&
         (MyBgworkerEntry == nullptr ||
          !std::string_view(MyBgworkerEntry->bgw_library_name).starts_with("pgquorum"));
}

int32_t IdOf(int32_t process) {
  if (ShowsClients()) {
    for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
      if (slot.pid == process && slot.client != 0 && shmem::IsTaken(slot)) {
        return static_cast<int32_t>(slot.client);
      }
    }
  }
  return process;
}

void TranslateProcess(NamedRow& row, const char* column) {
  if (const int32_t process = DatumGetInt32(row.Get(column))) {
    row.Set(column, Int32GetDatum(IdOf(process)));
  }
}

// The backends of the transaction's snapshot that stand for clients: for each, its last one.
class ActivityIds {
 public:
  ActivityIds() : clients_(ReadClients()) {
    const int count = pgstat_fetch_stat_numbackends();
    auto* found = static_cast<Served*>(palloc(static_cast<std::size_t>(count) * sizeof(Served)));
    Served* end = found;
    for (int i = 1; i <= count; ++i) {
      const PgBackendStatus& backend = compat::BackendStatusAt(i)->backendStatus;
      const ClientTag tag = TagOf(backend);
      pooled_ = tag.id != 0 ? lappend_int(pooled_, backend.st_procpid) : pooled_;
      const ClientRecord* client = FindClient(clients_, tag.id);
      if (tag.id != 0 && (backend.st_state != STATE_IDLE ||
                          (client != nullptr && client->activity == ClientActivity::kIdle))) {
        *end++ = {tag, backend.st_procpid};
      }
    }
    std::sort(found, end, [](const Served& a, const Served& b) {
      return std::tie(a.tag.id, b.tag.lease) < std::tie(b.tag.id, a.tag.lease);
    });
    served_ = {found, std::unique(found, end, [](const Served& a, const Served& b) {
                 return a.tag.id == b.tag.id;
               })};
  }

  int32_t Of(int32_t process) const {
    const auto found = std::ranges::find(served_, process, &Served::process);
    return found == served_.end() ? process : static_cast<int32_t>(found->tag.id);
  }
  void Translate(NamedRow& row, const char* column) const {
    if (const int32_t process = DatumGetInt32(row.Get(column))) {
      row.Set(column, Int32GetDatum(Of(process)));
    }
  }
  bool IsSpare(int32_t process) const {
    return list_member_int(pooled_, process) && Of(process) == process;
  }
  bool HasBackend(uint32_t client) const {
    return std::ranges::binary_search(served_, client, {},
                                      [](const Served& served) { return served.tag.id; });
  }
  std::span<ClientRecord> clients() const { return clients_; }

 private:
  struct Served {
    ClientTag tag;
    int32_t process;
  };

  std::span<ClientRecord> clients_;
  std::span<Served> served_;
  List* pooled_ = NIL;
};

bool MaySeeActivityOf(Oid role) {
  return has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_STATS) ||
         has_privs_of_role(GetUserId(), role);
}

void StoreClientRow(const ClientRecord& client, ReturnSetInfo& result) {
  NamedRow row(result.setDesc);
  const bool visible = MaySeeActivityOf(client.role);
  row.Set("datid", ObjectIdGetDatum(client.database));
  row.Set("pid", UInt32GetDatum(client.id));
  row.Set("usesysid", ObjectIdGetDatum(client.role));
  row.Set("application_name", CStringGetTextDatum(client.application_name));
  row.Set("query", CStringGetTextDatum(visible ? "" : "<insufficient privilege>"));
  if (visible) {
    row.Set("state", CStringGetTextDatum(NameOf(client.activity)));
    row.Set("backend_start", TimestampTzGetDatum(client.started_at));
    row.Set("backend_type", CStringGetTextDatum("router client"));
    row.Set("client_port", Int32GetDatum(client.port));
    row.Set("ssl", BoolGetDatum(client.tls));
  }
  if (visible && client.address[0] != '\0') {
    row.Set("client_addr", DirectFunctionCall1(inet_in, CStringGetDatum(client.address)));
  }
  row.StoreIn(result);
}

// The executor sets a constant argument only once.
Datum CallWithPid(PGFunction function, FunctionCallInfo fcinfo, int32_t pid) {
  const NullableDatum given = std::exchange(fcinfo->args[0], {Int32GetDatum(pid), false});
  const Datum result = function(fcinfo);
  fcinfo->args[0] = given;
  return result;
}

Datum ActivityOfClients(PGFunction next, FunctionCallInfo fcinfo) {
  constexpr int32_t kAll = -1;
  if (!ShowsClients()) {
    return next(fcinfo);
  }
  const int32_t wanted = PG_ARGISNULL(0) ? kAll : PG_GETARG_INT32(0);
  CallWithPid(next, fcinfo, IsClientId(wanted) ? kAll : wanted);
  const auto is_wanted = [wanted](uint32_t id) {
    return wanted == kAll || id == static_cast<uint32_t>(wanted);
  };
  const ActivityIds ids;
  ReturnSetInfo& result = RewriteRows(fcinfo, [&](NamedRow& row) {
    // Its last client has gone on, and the name would count that one twice.
    if (ids.IsSpare(DatumGetInt32(row.Get("pid")))) {
      row.Set("application_name", CStringGetTextDatum("pgquorum pool"));
    }
    ids.Translate(row, "pid");
    ids.Translate(row, "leader_pid");
    const uint32_t id = DatumGetUInt32(row.Get("pid"));
    if (const ClientRecord* client = FindClient(ids.clients(), id);
        client != nullptr && MaySeeActivityOf(client->role)) {
      row.Set("backend_start", TimestampTzGetDatum(client->started_at));
      row.Set("ssl", BoolGetDatum(client->tls));
    }
    return !IsClientId(wanted) || is_wanted(id);
  });
  for (const ClientRecord& client : ids.clients()) {
    if (is_wanted(client.id) && !ids.HasBackend(client.id)) {
      StoreClientRow(client, result);
    }
  }
  return 0;
}

Datum WithIdColumns(PGFunction next, FunctionCallInfo fcinfo) {
  next(fcinfo);
  if (ShowsClients()) {
    RewriteRows(fcinfo, [](NamedRow& row) {
      TranslateProcess(row, "pid");
      TranslateProcess(row, "active_pid");
      return true;
    });
  }
  return 0;
}

Datum ClientLocks(PGFunction next, FunctionCallInfo fcinfo) {
  const Datum lock = next(fcinfo);
  if (fcinfo->isnull || !ShowsClients()) {
    return lock;
  }
  HeapTupleData tuple = {};
  tuple.t_data = DatumGetHeapTupleHeader(lock);
  tuple.t_len = HeapTupleHeaderGetDatumLength(tuple.t_data);
  NamedRow row(static_cast<FuncCallContext*>(fcinfo->flinfo->fn_extra)->tuple_desc);
  row.Load(&tuple);
  TranslateProcess(row, "pid");
  return HeapTupleGetDatum(row.Form());
}

Datum WithProcessArgument(PGFunction next, FunctionCallInfo fcinfo) {
  return CallWithPid(next, fcinfo, ProcessOf(PG_GETARG_INT32(0)));
}

Datum TranslateArray(Datum pids, int32_t (*translate)(int32_t)) {
  ArrayType* array = DatumGetArrayTypePCopy(pids);
  const int count = ARR_HASNULL(array) ? 0 : ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array));
  auto* first = reinterpret_cast<int32_t*>(ARR_DATA_PTR(array));
  std::transform(first, first + count, first, translate);
  return PointerGetDatum(array);
}

Datum BlockingClients(PGFunction next, FunctionCallInfo fcinfo) {
  return TranslateArray(WithProcessArgument(next, fcinfo), IdOf);
}

Datum ClientIsBlocked(PGFunction next, FunctionCallInfo fcinfo) {
  return DirectFunctionCall2(next, Int32GetDatum(ProcessOf(PG_GETARG_INT32(0))),
                             TranslateArray(PG_GETARG_DATUM(1), ProcessOf));
}

Datum OwnId(PGFunction next, FunctionCallInfo fcinfo) {
  return g_client != 0 ? UInt32GetDatum(g_client) : next(fcinfo);
}

Datum IdOfBackend(PGFunction next, FunctionCallInfo fcinfo) {
  const Datum process = next(fcinfo);
  return fcinfo->isnull || !ShowsClients()
             ? process
             : Int32GetDatum(ActivityIds().Of(DatumGetInt32(process)));
}

}  // namespace

uint32_t CurrentClient() {
  return g_client;
}

void AssumeIdentity(const ClientSwitch& client) {
  static std::array<char, INET6_ADDRSTRLEN> host;
  static std::array<char, 8> port;
  if (g_client == 0) {
    shmem::RouterMemory().has_had_clients = true;
  }
  shared::RouterSlot& slot = shmem::OwnRouterSlot();
  slot.client.store(g_client = client.id, std::memory_order_release);
  slot.lease.store(client.lease, std::memory_order_release);
  slot.client_tls = client.tls;
  strlcpy(host.data(), client.address.c_str(), host.size());
  *std::to_chars(port.begin(), port.end() - 1, client.port).ptr = '\0';
  MyProcPort->remote_host = host.data();
  MyProcPort->remote_port = port.data();
  MyProcPort->raddr = AddressOf(client);
  // The TLS status stays the router's: by it, the backends of a removed member are found.
  PGSTAT_BEGIN_WRITE_ACTIVITY(MyBEEntry);
  MyBEEntry->st_clientaddr = MyProcPort->raddr;
  MyBEEntry->st_clienthostname[0] = MyBEEntry->st_activity_raw[0] = '\0';
  PGSTAT_END_WRITE_ACTIVITY(MyBEEntry);
}

int32_t ProcessOf(int32_t id) {
  if (!IsClientId(id)) {
    return id;
  }
  const shared::RouterSlot* last = nullptr;
  for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
    if (slot.client == static_cast<uint32_t>(id) && shmem::IsTaken(slot) &&
        (last == nullptr || slot.lease > last->lease)) {
      last = &slot;
    }
  }
  return last == nullptr ? id : last->pid.load();
}

void WrapIdentityFunctions() {
  AroundBuiltin<F_PG_BACKEND_PID, OwnId>();
  AroundBuiltin<F_PG_STAT_GET_BACKEND_PID, IdOfBackend>();
  AroundBuiltin<F_PG_STAT_GET_ACTIVITY, ActivityOfClients>();
  AroundBuiltin<F_PG_STAT_GET_PROGRESS_INFO, WithIdColumns>();
  AroundBuiltin<F_PG_GET_REPLICATION_SLOTS, WithIdColumns>();
  AroundBuiltin<F_PG_LOCK_STATUS, ClientLocks>();
  AroundBuiltin<F_PG_BLOCKING_PIDS, BlockingClients>();
  AroundBuiltin<F_PG_SAFE_SNAPSHOT_BLOCKING_PIDS, BlockingClients>();
  AroundBuiltin<F_PG_ISOLATION_TEST_SESSION_IS_BLOCKED, ClientIsBlocked>();
  compat::ForEachFunctionOfProcess(
      []<Oid kFunction>() { AroundBuiltin<kFunction, WithProcessArgument>(); });
}

}  // namespace pgquorum::router::server
