// Dispatcher of ClientAuthentication_hook.
#include "pgcommon/port.h"

extern "C" {
#include "libpq/auth.h"
#include "miscadmin.h"
}

#include "pgcommon/guc.h"
#include "extension/hooks/admission.h"
#include "extension/hooks/hooks.h"
#include "extension/hooks/member_tls.h"
#include "extension/hooks/replication_login.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"

namespace pgquorum::hooks {

namespace {

ClientAuthentication_hook_type g_next = nullptr;

void OnAuthentication(Port* port, int status) {
  if (g_next != nullptr) {
    g_next(port, status);
  }
  // A new process has the setting from the postmaster, without its assign hook having run here.
  shmem::NoteSyncGeneration(static_cast<uint64_t>(guc::sync_generation));
  if (status == STATUS_OK) {
    admission::AwaitSettling();
    admission::CheckLogin(port->user_name);
    admission::MarkSession();
    replication_login::Prepare(*port);
    send_buffer::Apply(guc::wal_sender_buffer_size);
  }
}

}  // namespace

void InstallAuthentication() {
  g_next = ClientAuthentication_hook;
  ClientAuthentication_hook = OnAuthentication;
  member_tls::Install();
}

}  // namespace pgquorum::hooks
