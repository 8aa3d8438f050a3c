// Dispatcher of shmem_request_hook and shmem_startup_hook.
#include "extension/hooks/hooks.h"

extern "C" {
#include "miscadmin.h"
#include "storage/ipc.h"
}

namespace pgquorum::hooks {

namespace {

shmem_request_hook_type g_next_request = nullptr;
shmem_startup_hook_type g_next_startup = nullptr;

void OnRequest() {
  if (g_next_request != nullptr) {
    g_next_request();
  }
  Notify<&Handlers::request_memory>();
}

void OnStartup() {
  if (g_next_startup != nullptr) {
    g_next_startup();
  }
  if (IsPostmasterEnvironment && !IsUnderPostmaster) {
    Notify<&Handlers::create_memory>();
  }
}

}  // namespace

void InstallMemory() {
  if (!BecomesHandled<&Handlers::request_memory, &Handlers::create_memory>()) {
    return;
  }
  g_next_request = shmem_request_hook;
  shmem_request_hook = OnRequest;
  g_next_startup = shmem_startup_hook;
  shmem_startup_hook = OnStartup;
}

}  // namespace pgquorum::hooks
