// The C functions of sql/privileges/logins.sql.
#include "pgcommon/pg.h"

extern "C" {
#include "utils/builtins.h"
}

#include "pgcommon/guard.h"
#include "pgcommon/remote/connection.h"
#include "pgcommon/remote/conninfo.h"
#include "pgcommon/remote/restricted_login.h"

namespace pgquorum::remote {
namespace {

// A host that does not answer does not count.
bool SomeHostIgnoresPassword(const char* conninfo) {
  // Static: an error leaves this frame by a jump, which may lose what a local variable had.
  static Connection probe;
  List* hosts = HostsOf(conninfo).conninfos;
  bool ignores = false;
  pg::Finally(
      [&] {
        for (int i = 0; i < list_length(hosts) && !ignores; ++i) {
          const Login login = {.conninfo = psprintf("%s connect_timeout=2 target_session_attrs=any",
                                                    static_cast<const char*>(list_nth(hosts, i))),
                               .application_name = "pgquorum"};
          ignores = probe.TryOpen(login, makeStringInfo()) && !probe.used_password();
        }
      },
      [] { probe.Close(); });
  return ignores;
}

}  // namespace

PGQUORUM_FUNCTION(pgquorum_conninfo_of_caller) {
  PG_RETURN_TEXT_P(cstring_to_text(ConninfoOfCaller(text_to_cstring(PG_GETARG_TEXT_PP(0)))));
}

PGQUORUM_FUNCTION(pgquorum_reliance_on_server) {
  const char* conninfo = text_to_cstring(PG_GETARG_TEXT_PP(0));
  if (IsRestricted(conninfo)) {
    PG_RETURN_NULL();
  }
  const char* reliance = RelianceOnServer(conninfo);
  if (reliance == nullptr && !SomeHostIgnoresPassword(conninfo)) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(
      cstring_to_text(reliance != nullptr ? reliance : "logs in without using its password"));
}

}  // namespace pgquorum::remote
