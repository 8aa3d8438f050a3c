// Reads the result of a query on a flashback server or another member. No frame here has a
// destructor, so PostgreSQL may raise anywhere.
#include "pgcommon/pg.h"

extern "C" {
#include "commands/dbcommands.h"
#include "funcapi.h"
#include "libpq-fe.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/pg_locale.h"
#include "utils/wait_event.h"
}

#include <array>

#include "backup/flashback_server.h"
#include "pgcommon/compat_module.h"

namespace pgquorum::flashback {
namespace {

// Lives in a memory context, and ends with it.
struct Session {
  const char* server;  // for error messages
  PGconn* connection;
  PGresult* result;
  MemoryContextCallback cleanup;
};

void EndSession(void* argument) {
  auto* session = static_cast<Session*>(argument);
  PQclear(session->result);
  PQfinish(session->connection);
  session->result = nullptr;
  session->connection = nullptr;
}

[[noreturn]] void RaiseRemoteError(const Session& session) {
  const char* code = PQresultErrorField(session.result, PG_DIAG_SQLSTATE);
  const char* message = PQresultErrorField(session.result, PG_DIAG_MESSAGE_PRIMARY);
  ereport(ERROR,
          (errcode(code == nullptr ? ERRCODE_CONNECTION_FAILURE
                                   : MAKE_SQLSTATE(code[0], code[1], code[2], code[3], code[4])),
           errmsg("%s", message == nullptr ? pchomp(PQerrorMessage(session.connection)) : message),
           errcontext("on %s", session.server)));
  pg_unreachable();
}

Session& NewSession(const char* server) {
  auto* session = static_cast<Session*>(palloc0(sizeof(Session)));
  session->cleanup = {EndSession, session, nullptr};
  MemoryContextRegisterResetCallback(CurrentMemoryContext, &session->cleanup);
  session->server = server;
  return *session;
}

Session& ConnectToCopy(const char* socket_directory) {
  Session& session = NewSession("the flashback server");
  // Values travel as text, in forms that this session reads whatever its settings.
  const char* options = psprintf(
      "%s -c datestyle=ISO -c intervalstyle=postgres -c extra_float_digits=3 -c lc_monetary=%s "
      "-c client_connection_check_interval=1s -c default_transaction_read_only=on",
      backup::kAuxiliarySession, locale_monetary);
  const std::array<const char*, 7> keywords = {
      "host", "port", "user", "dbname", "client_encoding", "options", nullptr};
  const std::array<const char*, 7> values = {socket_directory,
                                             backup::kAuxiliaryPort,
                                             backup::kFlashbackRole,
                                             get_database_name(MyDatabaseId),
                                             GetDatabaseEncodingName(),
                                             options,
                                             nullptr};
  session.connection = PQconnectdbParams(keywords.data(), values.data(), 0);
  return session;
}

Session& ConnectToMember(const char* conninfo) {
  Session& session = NewSession("another member");
  session.connection = PQconnectdb(conninfo);
  return session;
}

// False after the last row.
bool NextRow(Session& session) {
  PQclear(session.result);
  session.result = nullptr;
  CHECK_FOR_INTERRUPTS();
  while (PQisBusy(session.connection) != 0) {
    WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_EXIT_ON_PM_DEATH,
                      PQsocket(session.connection), -1, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
    if (PQconsumeInput(session.connection) == 0) {
      RaiseRemoteError(session);
    }
  }
  session.result = PQgetResult(session.connection);
  const ExecStatusType status = PQresultStatus(session.result);
  if (status == PGRES_FATAL_ERROR) {
    RaiseRemoteError(session);
  }
  if ((status != PGRES_SINGLE_TUPLE && status != PGRES_TUPLES_OK) ||
      PQnfields(session.result) != 1) {
    ereport(ERROR, (errcode(ERRCODE_DATATYPE_MISMATCH), errmsg("the query must return one column"),
                    errhint("For whole rows, select to_jsonb(alias).")));
  }
  return status == PGRES_SINGLE_TUPLE;
}

void Fetch(FunctionCallInfo fcinfo, Session& (*connect)(const char*)) {
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  const auto* out = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  Session& session = connect(text_to_cstring(PG_GETARG_TEXT_PP(0)));
  const char* query = text_to_cstring(PG_GETARG_TEXT_PP(1));
  if (PQstatus(session.connection) != CONNECTION_OK ||
      PQsendQueryParams(session.connection, query, 0, nullptr, nullptr, nullptr, nullptr, 0) == 0 ||
      PQsetSingleRowMode(session.connection) == 0) {
    RaiseRemoteError(session);
  }
  while (NextRow(session)) {
    text* value = cstring_to_text(PQgetvalue(session.result, 0, 0));
    pg_verifymbstr(VARDATA(value), PQgetlength(session.result, 0, 0), false);
    Datum datum = PointerGetDatum(value);
    bool is_null = PQgetisnull(session.result, 0, 0) != 0;
    tuplestore_putvalues(out->setResult, out->setDesc, &datum, &is_null);
    pfree(value);
  }
  EndSession(&session);
}

}  // namespace
}  // namespace pgquorum::flashback

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_FUNCTION(pgquorum_flashback_fetch) {
  pgquorum::flashback::Fetch(fcinfo, pgquorum::flashback::ConnectToCopy);
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_member_fetch) {
  pgquorum::flashback::Fetch(fcinfo, pgquorum::flashback::ConnectToMember);
  return 0;
}
