// Dispatcher of shmem_request_hook and shmem_startup_hook.
#include "extension/fusion/engine/memory.h"
#include "pgcommon/stats_memory.h"

extern "C" {
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
}

#include <new>

#include "extension/boot/archive_module.h"
#include "extension/boot/boot.h"
#include "extension/hooks/hooks.h"
#include "extension/resources.h"

namespace pgquorum::hooks {

namespace {

shmem_request_hook_type g_next_request = nullptr;
shmem_startup_hook_type g_next_startup = nullptr;

void CreateStatsMemory() {
  bool found = false;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  void* bytes = ShmemInitStruct(shmem::kStatsName, sizeof(shared::StatsMemory), &found);
  LWLockRelease(AddinShmemInitLock);
  auto* memory = new (bytes) shared::StatsMemory();
  memory->size = sizeof(shared::StatsMemory);
  *find_rendezvous_variable(shmem::kStatsName) = memory;
}

void OnRequest() {
  if (g_next_request != nullptr) {
    g_next_request();
  }
  resources::RequestSharedMemory();
  boot::RequestArchiveMemory();
  RequestAddinShmemSpace(sizeof(shared::StatsMemory));
}

void OnStartup() {
  if (g_next_startup != nullptr) {
    g_next_startup();
  }
  if (IsPostmasterEnvironment && !IsUnderPostmaster) {
    boot::InitializeSharedMemory();
    fusion::server::CreateMemory();
    CreateStatsMemory();
  }
}

}  // namespace

void InstallMemory() {
  g_next_request = shmem_request_hook;
  shmem_request_hook = OnRequest;
  g_next_startup = shmem_startup_hook;
  shmem_startup_hook = OnStartup;
}

}  // namespace pgquorum::hooks
