// Dispatcher of ClientAuthentication_hook.
#include "pgcommon/port.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "utils/acl.h"
}

#include "extension/hooks/hooks.h"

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
  Login login = {*port, status == STATUS_OK};
  Notify<&Handlers::identify>(login);
  if (g_next != nullptr) {
    g_next(port, status);
  }
  Notify<&Handlers::login>(login);
  EvictCachedMemberships();
}

}  // namespace

void InstallAuthentication() {
  if (!IsHandled<&Handlers::login>()) {
    return;
  }
  g_next = ClientAuthentication_hook;
  ClientAuthentication_hook = OnAuthentication;
}

}  // namespace pgquorum::hooks
