// Reads the result of a query on a flashback server or another member. No frame here has a
// destructor, so PostgreSQL may raise anywhere.
#include "pgcommon/pg.h"

extern "C" {
#include "commands/dbcommands.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/pg_locale.h"
}

#include <new>

#include "backup/flashback_server.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/remote/connection.h"
#include "pgcommon/remote/conninfo.h"

namespace pgquorum::flashback {
namespace {

// Lives in a memory context, and ends with it.
struct Session {
  remote::Connection connection;
  MemoryContextCallback cleanup = {};
};

remote::Connection& NewConnection() {
  auto* session = new (palloc(sizeof(Session))) Session();
  session->cleanup = {[](void* own) { static_cast<Session*>(own)->connection.Close(); }, session,
                      nullptr};
  MemoryContextRegisterResetCallback(CurrentMemoryContext, &session->cleanup);
  return session->connection;
}

// The user's query keeps the restored database's search_path and time zone. Its values travel as
// text, in forms that this session reads whatever its settings.
remote::Login LoginAtCopy(const char* socket_directory) {
  return {.conninfo = psprintf("%s%s %s port=%s user=%s", pinned::kNamedServer,
                               remote::ConninfoOption("host", socket_directory),
                               remote::ConninfoOption("dbname", get_database_name(MyDatabaseId)),
                               backup::kAuxiliaryPort, backup::kFlashbackRole),
          // The copy has this server's version.
          .settings =
              pinned::kUndisturbed | pinned::kOutput | pinned::LimitsOfVersion(PG_MAJORVERSION_NUM),
          .options = psprintf("-c lc_monetary=%s -c client_connection_check_interval=1s "
                              "-c default_transaction_read_only=on",
                              locale_monetary),
          .peer = "the flashback server"};
}

// As the query itself would have raised it.
[[noreturn]] void RaiseRemoteError(int code, const char* message, const remote::Login& login) {
  ereport(ERROR, (errcode(code), errmsg("%s", message), errcontext("on %s", login.peer)));
  pg_unreachable();
}

void Fetch(FunctionCallInfo fcinfo, const remote::Login& login) {
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  const auto* out = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  remote::Connection& server = NewConnection();
  if (StringInfo failures = makeStringInfo(); !server.TryOpen(login, failures)) {
    RaiseRemoteError(ERRCODE_CONNECTION_FAILURE, pchomp(failures->data), login);
  }
  server.Send(text_to_cstring(PG_GETARG_TEXT_PP(1)), {});
  server.ReadRowByRow();
  while (server.NextRow() && PQnfields(server.result()) == 1) {
    text* value = cstring_to_text(PQgetvalue(server.result(), 0, 0));
    pg_verifymbstr(VARDATA(value), PQgetlength(server.result(), 0, 0), false);
    Datum datum = PointerGetDatum(value);
    bool is_null = PQgetisnull(server.result(), 0, 0) != 0;
    tuplestore_putvalues(out->setResult, out->setDesc, &datum, &is_null);
    pfree(value);
  }
  if (!server.succeeded()) {
    RaiseRemoteError(remote::ErrorCode(server.result()), remote::ErrorMessage(server.result()),
                     login);
  }
  if (PQresultStatus(server.result()) != PGRES_TUPLES_OK || PQnfields(server.result()) != 1) {
    ereport(ERROR, (errcode(ERRCODE_DATATYPE_MISMATCH), errmsg("the query must return one column"),
                    errhint("For whole rows, select to_jsonb(alias).")));
  }
  server.Close();
}

}  // namespace
}  // namespace pgquorum::flashback

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_FUNCTION(pgquorum_flashback_fetch) {
  pgquorum::flashback::Fetch(
      fcinfo, pgquorum::flashback::LoginAtCopy(text_to_cstring(PG_GETARG_TEXT_PP(0))));
  return 0;
}

// It logs in to another database, whose encoding may have no conversion to this one's.
PGQUORUM_FUNCTION(pgquorum_member_fetch) {
  pgquorum::flashback::Fetch(fcinfo, {.conninfo = text_to_cstring(PG_GETARG_TEXT_PP(0)),
                                      .encoding = "SQL_ASCII",
                                      .peer = "another member"});
  return 0;
}
