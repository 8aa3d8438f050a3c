#include "router/control.h"

#include "extension/modules/handlers.h"
#include "pgcommon/port.h"

extern "C" {
#include "miscadmin.h"
#include "storage/shmem.h"
}

#include <signal.h>
#include <unistd.h>

#include "extension/member/admission.h"
#include "extension/modules/database_use.h"
#include "extension/modules/entry.h"
#include "extension/modules/loader.h"
#include "pgcommon/attach.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"

namespace pgquorum::modules {
namespace {

// Memory::serves_routers, until this process has seen it set.
std::atomic<bool>* g_serves_routers = nullptr;
// This session is a router's, and it had to load the module itself.
bool g_announces_router = false;
LocalTransactionId g_last_admitted = InvalidLocalTransactionId;

void CreateUseMemory() {
  auto* memory = shmem::AttachOrCreate<capabilities::Memory>(
      "pgquorum capabilities", sizeof(capabilities::Memory), [](capabilities::Memory&) {});
  Publish(memory);
  g_serves_routers = IsActive(Capability::kRouter) ? nullptr : &memory->serves_routers;
}

// Every session needs the router's module: it sees routed clients in its views, and signals them.
void FollowRouters() {
  if (unlikely(g_serves_routers != nullptr && g_serves_routers->load(std::memory_order_relaxed))) {
    g_serves_routers = nullptr;
    TryActivate(Capability::kRouter);
  }
}

// The postmaster and the startup process run no statement, so they are told by a reload.
void FollowRoutersAtReload() {
  if (!IsUnderPostmaster || MyBackendType == B_STARTUP) {
    FollowRouters();
  }
}

// Members use the router's name for their own sessions too, but without this option.
bool HasRouterOption(const Port& port) {
  return port.guc_options != NIL &&
         strcmp(static_cast<char*>(linitial(port.guc_options)), router::kLoginOption) == 0;
}

// A router keeps trying, which tells the consensus worker that the cluster needs the module.
void NoteRefusedRouter(const Port& port) {
  if (shmem::Attach()->boot.mode == shared::Mode::kMember && port.raddr.addr.ss_family != AF_UNIX) {
    admission::CheckRouterCertificate(port);
    capabilities::NoteUse(Capability::kRouter, shmem::BootTimeNs());
  }
}

void FollowLogin(hooks::Login& login) {
  FollowRouters();
  if (!login.authenticated || IsActive(Capability::kRouter) ||
      strcmp(login.port.user_name, router::kRouterUser) != 0) {
    return;
  }
  g_announces_router = HasRouterOption(login.port);
  if (!TryActivate(Capability::kRouter) && g_announces_router) {
    NoteRefusedRouter(login.port);
  }
  Activate(Capability::kRouter, FATAL);
}

// Only a login that the module has accepted brings the capability into use.
void AnnounceRouter(const hooks::Login& login) {
  if (g_announces_router && login.routed && g_serves_routers != nullptr &&
      !g_serves_routers->exchange(true)) {
    kill(PostmasterPid, SIGHUP);
  }
}

void FollowUse() {
  FollowRouters();
  FollowCoordinatorMark();
}

bool UsesFusion() {
  return guc::fusion_storage[0] != '\0' ||
         access(psprintf("%s/%s", DataDir, capabilities::kFusionMarker), F_OK) == 0;
}

// The server starts without a module that it lacks, and its cluster reports that.
void ActivateConfigured(bool member) {
  if (member && (guc::router_port != 0 || guc::router_read_port != 0)) {
    Activate(Capability::kRouter, WARNING);
  }
  if (guc::replication_databases[0] != '\0') {
    Activate(Capability::kMultimaster, WARNING);
  }
  if (UsesFusion() && !Activate(Capability::kFusion, WARNING)) {
    NoteStorageWithoutModule();
  }
}

}  // namespace

bool TransactionHasRun() {
  return IsTransactionOrTransactionBlock() && g_last_admitted == compat::MyLocalTransactionId();
}

void AttachHandlers(bool member) {
  hooks::Handlers handlers = {};
  handlers.request_memory = [] { RequestAddinShmemSpace(sizeof(capabilities::Memory)); };
  handlers.create_memory = CreateUseMemory;
  handlers.identify = FollowLogin;
  handlers.login = AnnounceRouter;
  handlers.open_database = WatchCoordinatorMark;
  handlers.admit = [] {
    FollowUse();
    g_last_admitted = compat::MyLocalTransactionId();
  };
  handlers.before_plan = [](Query*& query, const char* text) {
    FollowUse();
    FollowParallelQuery(*query, text);
  };
  handlers.before_query = [](const hooks::QueryStart& /*start*/) { FollowReadLevel(); };
  handlers.before_table_write = FollowTableWrite;
  handlers.take_utility = [](Node* /*statement*/) {
    FollowUse();
    return false;
  };
  handlers.before_utility = [](pg::UtilityCall& call) {
    FollowUtility(call);
    return false;
  };
  hooks::Attach(hooks::Part::kModules, handlers);
  guc::CallAtReload(FollowRoutersAtReload);
  ActivateConfigured(member);
}

}  // namespace pgquorum::modules
