#include "bgworkers/replication/remote/peer_link.h"

#include <libpq-fe.h>

#include <algorithm>

extern "C" {
#include "catalog/pg_type.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/metadata/row_facts.h"
#include "pgcommon/remote/conninfo.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

void RaiseFailure(const char* what, const char* detail) {
  char* text = pchomp(detail);
  ereport(ERROR,
          (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", what), errdetail_internal("%s", text),
           errhint("Try the same connection string with psql on this server.")));
}

void RaiseLinkError(PGconn* link, const char* what) {
  RaiseFailure(what, PQerrorMessage(link));
}

void RaiseResultError(PGconn* link, PGresult* result) {
  const char* state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  const char* message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
  const char* detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
  const char* hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);
  if (state == nullptr || message == nullptr) {
    PQclear(result);
    RaiseLinkError(link, "the connection to the other site failed");
    return;
  }
  int code = MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4]);
  char* texts[3] = {pstrdup(message), detail == nullptr ? nullptr : pstrdup(detail),
                    hint == nullptr ? nullptr : pstrdup(hint)};
  PQclear(result);
  ereport(ERROR, (errcode(code), errmsg("the other site says: %s", texts[0]),
                  texts[1] == nullptr ? 0 : errdetail_internal("%s", texts[1]),
                  texts[2] == nullptr ? 0 : errhint("%s", texts[2])));
}

// libpq's message quotes the word that it cannot parse, which may be part of a password.
void CheckSyntax(const char* conninfo) {
  PQconninfoOption* parsed = PQconninfoParse(conninfo, nullptr);
  bool valid = parsed != nullptr;
  PQconninfoFree(parsed);
  if (!valid && strstr(conninfo, "password") != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("the connection string of the other site is invalid"),
                    errhint("Check its keywords, and put single quotes around a password that "
                            "contains spaces.")));
  }
}

}  // namespace

void OpenLink(PGconn** link, const char* conninfo, const char* application_name) {
  CheckSyntax(conninfo);
  StringInfoData failures;
  initStringInfo(&failures);
  const HostList hosts = HostsOf(conninfo);
  bool connected = false;
  for (int i = 0; !connected && i < list_length(hosts.conninfos); ++i) {
    CloseLink(link);
    connected = TryHost(link, static_cast<const char*>(list_nth(hosts.conninfos, i)),
                        application_name, PinnedOptions(), hosts.timeout_ms, &failures);
  }
  if (!connected) {
    RaiseFailure("could not connect to the other site", failures.data);
  }
  pfree(failures.data);
  const char* read_only = PQparameterStatus(*link, "default_transaction_read_only");
  if (read_only != nullptr && strcmp(read_only, "on") == 0) {
    PQclear(Ask(*link, "SET default_transaction_read_only = off", PGRES_COMMAND_OK));
  }
}

void CloseLink(PGconn** link) {
  if (*link != nullptr) {
    PQfinish(*link);
    *link = nullptr;
  }
}

namespace {

PGresult* AwaitAnswer(PGconn* link, int wanted) {
  PGresult* last = nullptr;
  while (true) {
    while (PQisBusy(link) != 0) {
      WaitForSocket(link, WL_SOCKET_READABLE, kWakeMs);
      if (PQconsumeInput(link) == 0) {
        RaiseLinkError(link, "the connection to the other site was lost");
      }
    }
    PGresult* result = PQgetResult(link);
    if (result == nullptr) {
      break;
    }
    PQclear(last);
    last = result;
    if (PQresultStatus(result) == PGRES_COPY_BOTH) {
      break;
    }
  }
  if (last == nullptr || static_cast<int>(PQresultStatus(last)) != wanted) {
    RaiseResultError(link, last);
  }
  return last;
}

}  // namespace

void SendStatement(PGconn* link, const char* statement) {
  if (PQsendQuery(link, statement) == 0) {
    RaiseLinkError(link, "could not send to the other site");
  }
}

PGresult* AwaitRows(PGconn* link) {
  return AwaitAnswer(link, PGRES_TUPLES_OK);
}

PGresult* Ask(PGconn* link, const char* statement, int wanted) {
  SendStatement(link, statement);
  return AwaitAnswer(link, wanted);
}

void AwaitCommand(PGconn* link) {
  PQclear(AwaitAnswer(link, PGRES_COMMAND_OK));
}

char* AskForText(PGconn* link, const char* statement) {
  SendStatement(link, statement);
  return TextOfAnswer(link);
}

char* TextOfAnswer(PGconn* link) {
  PGresult* result = AwaitAnswer(link, PGRES_TUPLES_OK);
  char* text = nullptr;
  if (PQntuples(result) > 0 && PQgetisnull(result, 0, 0) == 0) {
    text = pstrdup(PQgetvalue(result, 0, 0));
  }
  PQclear(result);
  return text;
}

namespace {

// The other site may log the statement, but not its parameters.
char* AskWithSecrets(PGconn* link, const char* statement, ArrayType* secrets) {
  Datum* texts = nullptr;
  int count = 0;
  deconstruct_array(secrets, TEXTOID, -1, false, TYPALIGN_INT, &texts, nullptr, &count);
  auto* values = static_cast<const char**>(palloc(sizeof(char*) * static_cast<Size>(count)));
  for (int i = 0; i < count; ++i) {
    values[i] = TextDatumGetCString(texts[i]);
  }
  // A member of pgquorum_site gets this setting when it logs in.
  const char* is_superuser = PQparameterStatus(link, "is_superuser");
  if (is_superuser != nullptr && strcmp(is_superuser, "on") == 0) {
    PQclear(Ask(link, "SET log_parameter_max_length = 0", PGRES_COMMAND_OK));
  }
  if (PQsendQueryParams(link, statement, count, nullptr, values, nullptr, nullptr, 0) == 0) {
    RaiseLinkError(link, "could not send to the other site");
  }
  return TextOfAnswer(link);
}

}  // namespace

}  // namespace pgquorum::replication::server

// One statement at another site: what the SQL functions of this capability are made of.
PGQUORUM_FUNCTION(pgquorum_ask_site) {
  using namespace pgquorum;
  using namespace pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may run statements at another site")));
  }
  char* conninfo = text_to_cstring(PG_GETARG_TEXT_PP(0));
  char* statement = text_to_cstring(PG_GETARG_TEXT_PP(1));
  // Static: an error leaves this frame by a jump, which may lose what a local variable had.
  static PGconn* link = nullptr;
  char* answer = nullptr;
  pg::Finally(
      [&] {
        OpenLink(&link, conninfo, "pgquorum");
        answer = PG_NARGS() > 2 ? AskWithSecrets(link, statement, PG_GETARG_ARRAYTYPE_P(2))
                                : AskForText(link, statement);
      },
      [] { CloseLink(&link); });
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(cstring_to_text(answer));
}
