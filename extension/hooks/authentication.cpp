// Dispatchers of the start of a session.
#include "pgcommon/port.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "utils/acl.h"
}

#include "extension/hooks/hooks.h"
#include "pgcommon/compat.h"

namespace pgquorum::hooks {

namespace {

ClientAuthentication_hook_type g_next = nullptr;
GucStringCheckHook g_next_encoding_check = nullptr;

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

// The server sets server_encoding when a process has opened its database. No hook comes as early:
// a statement is logged, and may fail to parse, before any hook sees it.
bool OnServerEncoding(char** value, void** extra, GucSource source) {
  static bool opened = false;
  if (OidIsValid(MyDatabaseId) && IsTransactionState() && !std::exchange(opened, true)) {
    Notify<&Handlers::open_database>();
  }
  return g_next_encoding_check == nullptr || g_next_encoding_check(value, extra, source);
}

}  // namespace

bool Login::HasOption(const char* text) const {
  return port.cmdline_options != nullptr && strstr(port.cmdline_options, text) != nullptr;
}

void InstallAuthentication() {
  if (BecomesHandled<&Handlers::identify, &Handlers::login>()) {
    g_next = std::exchange(ClientAuthentication_hook, OnAuthentication);
  }
  if (BecomesHandled<&Handlers::open_database>()) {
    auto* encoding = reinterpret_cast<config_string*>(
        const_cast<config_generic*>(compat::FindSetting("server_encoding")));
    g_next_encoding_check = std::exchange(encoding->check_hook, OnServerEncoding);
  }
}

}  // namespace pgquorum::hooks
