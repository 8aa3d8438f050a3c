// pgquorum_internal.ask_database(): a statement in another database of this server. A worker runs
// it, and sends its notices, its error or its value through a queue.
#include "extension/sharding/session/participant.h"
#include "extension/sharding/workers/worker.h"
#include "pgcommon/ask.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/worker.h"

extern "C" {
#include "commands/dbcommands.h"
#include "libpq/pqformat.h"
#include "libpq/pqmq.h"
#include "mb/pg_wchar.h"
#include "storage/dsm.h"
#include "storage/proc.h"
#include "storage/shm_mq.h"
}

namespace pgquorum::sharding {
namespace {

constexpr Size kCallQueueBytes = 16384;
constexpr char kValueMessage = 'D';

// The statement follows it.
struct DatabaseCall {
  alignas(MAXIMUM_ALIGNOF) std::array<char, kCallQueueBytes> queue;
  Oid database;
  int encoding;  // the caller's
};

// Null for SQL null.
char* ReceiveValue(shm_mq_handle* queue, const char* database) {
  Size length = 0;
  for (void* data = nullptr; shm_mq_receive(queue, &length, &data, false) == SHM_MQ_SUCCESS;) {
    StringInfo message = makeStringInfo();
    appendBinaryStringInfo(message, static_cast<const char*>(data), static_cast<int>(length));
    const int kind = pq_getmsgbyte(message);
    if (kind == kValueMessage) {
      return length == 1 ? nullptr : message->data + 1;
    }
    if (kind == 'E' || kind == 'N') {
      ErrorData report;
      pq_parse_errornotice(message, &report);
      report.elevel = Min(report.elevel, ERROR);
      report.context = psprintf("in database \"%s\"", database);
      ThrowErrorData(&report);
    }
  }
  ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                  errmsg("the worker for database \"%s\" ended without an answer", database),
                  errhint("See the server log.")));
}

}  // namespace

const char* AskDatabase(const char* database, const char* statement) {
  const Size statement_bytes = strlen(statement) + 1;
  dsm_segment* segment = dsm_create(sizeof(DatabaseCall) + statement_bytes, 0);
  auto* call = static_cast<DatabaseCall*>(dsm_segment_address(segment));
  call->database = get_database_oid(database, false);
  call->encoding = GetDatabaseEncoding();
  memcpy(static_cast<void*>(call + 1), statement, statement_bytes);
  shm_mq* queue = shm_mq_create(call->queue.data(), call->queue.size());
  shm_mq_set_receiver(queue, MyProc);

  BackgroundWorker worker =
      pg::Helper("pgquorum_sharding", "pgquorum_sharding_call_main", "pgquorum sharding call");
  worker.bgw_main_arg = UInt32GetDatum(dsm_segment_handle(segment));
  BackgroundWorkerHandle* handle = nullptr;
  if (!RegisterDynamicBackgroundWorker(&worker, &handle)) {
    ereport(ERROR, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                    errmsg("could not start a worker for database \"%s\"", database),
                    errhint("Increase max_worker_processes.")));
  }
  const char* value = nullptr;
  bool answered = false;
  pg::Finally(
      [&] {
        value = ReceiveValue(shm_mq_attach(queue, segment, handle), database);
        answered = true;
      },
      [&] {
        if (!answered) {
          TerminateBackgroundWorker(handle);
        }
      });
  WaitForBackgroundWorkerShutdown(handle);  // the next call may need its slot
  dsm_detach(segment);
  return value;
}

PGQUORUM_FUNCTION(pgquorum_ask_database) {
  const char* value =
      AskDatabase(NameStr(*PG_GETARG_NAME(0)), text_to_cstring(PG_GETARG_TEXT_PP(1)));
  fcinfo->isnull = value == nullptr;
  return value == nullptr ? 0 : CStringGetTextDatum(value);
}

}  // namespace pgquorum::sharding

PGQUORUM_EXPORT void pgquorum_sharding_call_main(Datum handle) {
  using namespace pgquorum;
  dsm_segment* segment = dsm_attach(DatumGetUInt32(handle));
  if (segment == nullptr) {
    return;  // the caller has given up
  }
  auto* call = static_cast<sharding::DatabaseCall*>(dsm_segment_address(segment));
  auto* queue = reinterpret_cast<shm_mq*>(call->queue.data());
  shm_mq_set_sender(queue, MyProc);
  pq_redirect_to_shm_mq(segment, shm_mq_attach(queue, segment, nullptr));
  sharding::ConnectWorker(call->database);
  pg::PinWorkerSettings();

  const char* value = nullptr;
  SetCurrentStatementStartTimestamp();
  StartTransactionCommand();
  SetConfigOption("client_encoding", pg_encoding_to_char(call->encoding), PGC_SUSET,
                  PGC_S_OVERRIDE);
  if (pg::IsInstalled()) {
    const auto* statement = reinterpret_cast<const char*>(call + 1);
    sharding::InContext(TopMemoryContext, [&] {
      value =
          pg::AskAsSuperuser(pg_client_to_server(statement, static_cast<int>(strlen(statement))));
    });
  }
  CommitTransactionCommand();
  CHECK_FOR_INTERRUPTS();  // by which the write gate ends a process whose commit is not confirmed

  StringInfoData message;
  pq_beginmessage(&message, sharding::kValueMessage);
  if (value != nullptr) {
    pq_sendstring(&message, value);
  }
  pq_endmessage(&message);
  sharding::DisconnectGroups();
}
