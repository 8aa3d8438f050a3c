// Dispatcher of ClientAuthentication_hook.
#include "extension/router/proxy_login.h"
#include "pgcommon/port.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "utils/acl.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "extension/member/admission.h"
#include "extension/hooks/hooks.h"
#include "extension/member/member_tls.h"
#include "extension/replication/replication_login.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"
#include "extension/member/stream_compression.h"

namespace pgquorum::hooks {

namespace {

ClientAuthentication_hook_type g_next = nullptr;

// The server caches the memberships of the role that it was last asked about. Before the database
// is chosen they lack pg_database_owner, and the owner would have no rights in the schema public.
void EvictCachedMemberships() {
  has_privs_of_role(ROLE_PG_DATABASE_OWNER, ROLE_PG_MONITOR);
  is_member_of_role_nosuper(ROLE_PG_DATABASE_OWNER, ROLE_PG_MONITOR);
}

void OnAuthentication(Port* port, int status) {
  const bool routed = status == STATUS_OK && router::server::AcceptProxyLogin(*port);
  if (g_next != nullptr) {
    g_next(port, status);
  }
  // A new process has the setting from the postmaster, without its assign hook having run here.
  shmem::NoteSyncGeneration(static_cast<uint64_t>(guc::sync_generation));
  if (status == STATUS_OK && !routed) {
    admission::AwaitSettling();
    stream_compression::InstallSender(*port);
    admission::CheckLogin(port->user_name);
    admission::MarkSession();
    replication_login::Prepare(*port);
    send_buffer::Apply(guc::wal_sender_buffer_size);
  }
  if (status == STATUS_OK) {
    replication_login::RestrictDecoding(*port);
  }
  // Our own connections cannot name a setting that an older server would refuse.
  if (port->cmdline_options != nullptr &&
      strstr(port->cmdline_options, "pgquorum_link.internal=on") != nullptr) {
    compat::DisableTransactionTimeout();
  }
  EvictCachedMemberships();
}

}  // namespace

void InstallAuthentication() {
  g_next = ClientAuthentication_hook;
  ClientAuthentication_hook = OnAuthentication;
  member_tls::Install();
}

}  // namespace pgquorum::hooks
