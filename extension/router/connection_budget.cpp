#include "extension/router/connection_budget.h"

#include "router/budget.h"
#include "pgcommon/router_memory.h"

#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

constexpr uint64_t kContendedAfterRefusalNs = 500'000'000;

uint32_t ConnectionSlots() {
  return static_cast<uint32_t>(compat::UnreservedConnections());
}

uint32_t CountRouterSessions(bool only_pinned) {
  return static_cast<uint32_t>(
      std::ranges::count_if(shmem::RouterSlots(), [only_pinned](const shared::RouterSlot& slot) {
        return (!only_pinned || slot.pinned) && shmem::IsTaken(slot);
      }));
}

}  // namespace

Allowance AllowanceOfOwnRouter() {
  std::map<uint64_t, RouterUse> routers;
  for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
    if (!shmem::IsTaken(slot)) {
      continue;
    }
    RouterUse& use = routers[slot.router_node];
    ++(slot.kind != shared::RouterSession::kPooled ? use.own
       : slot.pinned                               ? use.pinned
                                                   : use.shared);
    if (Demand demand; slot.demand.Read(demand) && demand != Demand()) {
      use.demand = demand;
    }
  }
  Allowance allowance = AllowanceOf(shmem::OwnRouterSlot().router_node, routers, ConnectionSlots());
  allowance.contended =
      allowance.contended ||
      shmem::BootTimeNs() < shmem::RouterMemory().refused_ns + kContendedAfterRefusalNs;
  return allowance;
}

// Two routers may take the same free places at once, and a closed backend needs time to exit.
bool RoutersOverrunServer() {
  return CountRouterSessions(false) > (RoutedSlots(ConnectionSlots()) + ConnectionSlots() + 1) / 2;
}

void AdmitLastingUse() {
  std::atomic<bool>& pinned = shmem::OwnRouterSlot().pinned;
  if (!pinned.exchange(true) && CountRouterSessions(true) > PinnedSlots(ConnectionSlots())) {
    pinned = false;
    ereport(ERROR, (errcode(ERRCODE_TOO_MANY_CONNECTIONS),
                    errmsg("too many routed clients keep a server connection"),
                    errdetail("The statement would pin this session, and at most %u can be pinned.",
                              PinnedSlots(ConnectionSlots())),
                    errhint("See pinned_by in system.router_clients, or raise max_connections.")));
  }
}

void NoteRefusedLogin() {
  shmem::RouterMemory().refused_ns = shmem::BootTimeNs();
  shmem::WakeControlSessions();
}

}  // namespace pgquorum::router::server
