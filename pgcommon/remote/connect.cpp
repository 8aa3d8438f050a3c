#include "pgcommon/remote/connect.h"

#include <libpq-fe.h>

#include <algorithm>

extern "C" {
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

#include "pgcommon/pinned_settings.h"
#include "pgcommon/stopwatch.h"

namespace pgquorum::replication::server {

bool WaitForSocket(PGconn* link, uint32_t events, long timeout_ms) {
  int woken = WaitLatchOrSocket(
      MyLatch, static_cast<int>(events | WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH),
      PQsocket(link), timeout_ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
  return (static_cast<uint32_t>(woken) & events) != 0;
}

// Not default_transaction_read_only: target_session_attrs finds the primary by it.
const char* PinnedOptions() {
  static const char* options = nullptr;
  if (options == nullptr) {
    StringInfoData text;
    initStringInfo(&text);
    for (const PinnedSetting& setting : kPinnedSettings) {
      appendStringInfo(&text, " -c %s=", setting.name);
      for (const char* c = setting.value; *c != '\0'; ++c) {
        appendStringInfo(&text, *c == ' ' ? "\\%c" : "%c", *c);
      }
    }
    options = MemoryContextStrdup(TopMemoryContext, text.data);
  }
  return options;
}

// libpq applies connect_timeout only where it waits itself.
bool TryHost(PGconn** link, const char* conninfo, const char* application_name, const char* options,
             long timeout_ms, StringInfo failures) {
  const char* names[] = {"dbname", "application_name", "client_encoding", "options", nullptr};
  const char* values[] = {conninfo, application_name, GetDatabaseEncodingName(), options, nullptr};
  *link = PQconnectStartParams(names, values, 1);
  if (*link == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
  }
  Stopwatch waited = Stopwatch::Started();
  PostgresPollingStatusType state = PGRES_POLLING_WRITING;
  while (PQstatus(*link) != CONNECTION_BAD && state != PGRES_POLLING_OK) {
    if (state == PGRES_POLLING_FAILED || waited.HasRun(timeout_ms)) {
      break;
    }
    if (WaitForSocket(*link,
                      state == PGRES_POLLING_READING ? WL_SOCKET_READABLE : WL_SOCKET_WRITEABLE,
                      std::clamp(waited.LeftOf(timeout_ms), 1L, kWakeMs))) {
      state = PQconnectPoll(*link);
    }
  }
  if (PQstatus(*link) != CONNECTION_OK) {
    appendStringInfo(failures, "%s%s", PQerrorMessage(*link),
                     PQstatus(*link) == CONNECTION_BAD ? "" : "timeout expired\n");
  }
  return PQstatus(*link) == CONNECTION_OK;
}

}  // namespace pgquorum::replication::server
