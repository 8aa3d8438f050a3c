// The generic entry points of commands and views (docs/internals/extending.md).
#include "extension/api/worker_call.h"

extern "C" {
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
}

#include "extension/api/cluster.h"
#include "extension/api/idle_snapshot.h"
#include "extension/member/commit_gate.h"
#include "pgcommon/rows.h"
#include "pgcommon/boundary.h"
#include "pgcommon/port.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/shmem.h"

namespace pgquorum::api {
namespace {

constexpr int64_t kMaxTimeoutMs = 3'600'000;
constexpr int64_t kUnixEpochOffsetUs = (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY;

// Times become numbers, because their text depends on the session's settings.
const char* ArgumentText(FunctionCallInfo fcinfo, int index, Oid type, const char* name) {
  if (PG_ARGISNULL(index)) {
    return nullptr;
  }
  if (type == INTERVALOID) {
    return psprintf(INT64_FORMAT, Milliseconds(fcinfo, index, name));
  }
  if (type == TIMESTAMPTZOID) {
    const TimestampTz time = PG_GETARG_TIMESTAMPTZ(index);
    int64_t unix_us = 0;
    if (TIMESTAMP_NOT_FINITE(time) || __builtin_add_overflow(time, kUnixEpochOffsetUs, &unix_us)) {
      ereport(ERROR,
              (errcode(ERRCODE_DATETIME_VALUE_OUT_OF_RANGE), errmsg("%s is out of range", name)));
    }
    return psprintf(INT64_FORMAT, unix_us);
  }
  Oid output = InvalidOid;
  bool is_varlena = false;
  getTypeOutputInfo(type, &output, &is_varlena);
  return OidOutputFunctionCall(output, PG_GETARG_DATUM(index));
}

Status AppendArgument(shared::RequestArguments& request, const char* name, const char* value) {
  shared::RowWriter row;
  row.Text(name);
  if (value == nullptr) {
    row.Null();
  } else {
    row.Text(value);
  }
  row.EndRow();
  const std::string& bytes = row.bytes();
  if (bytes.size() > sizeof(request.values) - request.values_size) {
    return Status::Error("54000", std::string("argument \"") + name + "\" is too long")
        .WithDetail("The arguments of a call may take " + std::to_string(sizeof(request.values)) +
                    " bytes in all.");
  }
  request.values_size +=
      static_cast<uint32_t>(bytes.copy(request.values + request.values_size, bytes.size()));
  return Status::Ok();
}

shared::RequestArguments BuildRequest(shared::Verb verb, const char* function,
                                      FunctionCallInfo fcinfo) {
  shared::RequestArguments request = Begin(verb);
  request.function.Set(function);
  HeapTuple tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(fcinfo->flinfo->fn_oid));
  if (!HeapTupleIsValid(tuple)) {
    elog(ERROR, "cache lookup failed for function %u", fcinfo->flinfo->fn_oid);
  }
  Oid* types = nullptr;
  char** names = nullptr;
  char* modes = nullptr;
  const int declared = get_func_arg_info(tuple, &types, &names, &modes);
  ReleaseSysCache(tuple);
  for (int i = 0, index = 0; i < declared; ++i) {
    if (modes != nullptr && (modes[i] == PROARGMODE_OUT || modes[i] == PROARGMODE_TABLE)) {
      continue;
    }
    if (names == nullptr || names[i][0] == '\0') {
      ereport(ERROR, (errcode(ERRCODE_INVALID_FUNCTION_DEFINITION),
                      errmsg("argument %d of function \"%s\" has no name", i + 1, function)));
    }
    if (types[i] == INTERVALOID && strcmp(names[i], "timeout") == 0) {
      SetTimeout(request, fcinfo, index);
    }
    if (strcmp(names[i], "dry_run") == 0 && PG_ARGISNULL(index)) {
      ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("dry_run must not be null")));
    }
    const char* value = ArgumentText(fcinfo, index++, types[i], names[i]);
    AddArgument(request, names[i], value);
  }
  return request;
}

Datum ParseValue(Oid type, std::string_view text) {
  char* terminated = pnstrdup(text.data(), text.size());
  if (type == TIMESTAMPTZOID) {
    return TimestampTzGetDatum(pg_strtoint64(terminated) - kUnixEpochOffsetUs);
  }
  Oid input = InvalidOid;
  Oid parameter = InvalidOid;
  getTypeInputInfo(type, &input, &parameter);
  return OidInputFunctionCall(input, terminated, parameter, -1);
}

// The SQL may be older or newer than this library: surplus cells are dropped, missing ones are
// NULL.
void StoreRow(shared::RowReader& reader, ReturnSetInfo* result) {
  const int columns = result->setDesc->natts;
  auto* values = static_cast<Datum*>(palloc0(static_cast<Size>(columns) * sizeof(Datum)));
  auto* nulls = static_cast<bool*>(palloc(static_cast<Size>(columns)));
  std::fill_n(nulls, columns, true);
  shared::Cell cell;
  for (int i = 0; reader.Next(cell); ++i) {
    if (i < columns && !cell.null) {
      values[i] = ParseValue(TupleDescAttr(result->setDesc, i)->atttypid, cell.text);
      nulls[i] = false;
    }
  }
  tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

Datum CallView(const char* name, FunctionCallInfo fcinfo) {
  ReturnSetInfo* result = BeginRows(fcinfo);
  if (Memory().boot.mode != shared::Mode::kMember) {
    return 0;
  }
  shared::RequestArguments request = BuildRequest(shared::Verb::kView, name, fcinfo);
  AddArgument(request, "for_administrator", commit_gate::IsAdministrator() ? "t" : "f");
  shared::RowReader reader(shmem::FetchRows(request));
  MemoryContext row_context =
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum view row", ALLOCSET_SMALL_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(row_context);
  while (!reader.AtEnd()) {
    CHECK_FOR_INTERRUPTS();
    StoreRow(reader, result);
    MemoryContextReset(row_context);
  }
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(row_context);
  return 0;
}

}  // namespace

Datum CallCommand(const char* name, FunctionCallInfo fcinfo, uint32_t extra_wait_ms) {
  shared::RequestArguments request = BuildRequest(shared::Verb::kCommand, name, fcinfo);
  request.timeout_ms += extra_wait_ms;
  ReleaseIdleSnapshots();
  char answer[sizeof(shared::RequestAnswer::text)];
  pg::ErrorText error = {};
  if (!shmem::Call(request, answer, sizeof(answer), &error)) {
    pg::Raise(error);
  }
  const Oid type = get_func_rettype(fcinfo->flinfo->fn_oid);
  if (type == VOIDOID) {
    PG_RETURN_VOID();
  }
  if (answer[0] == '\0') {
    PG_RETURN_NULL();
  }
  return ParseValue(type, answer);
}

shared::RequestArguments Begin(shared::Verb verb) {
  shared::RequestArguments arguments = {};
  arguments.verb = verb;
  arguments.timeout_ms = 10'000;
  arguments.user.Set(GetUserNameFromId(GetSessionUserId(), false));
  if (MyProcPort != nullptr && MyProcPort->remote_host != nullptr) {
    arguments.client.Set(MyProcPort->remote_host);
  }
  return arguments;
}

void AddArgument(shared::RequestArguments& request, const char* name, const char* value) {
  pg::Boundary([&] { return AppendArgument(request, name, value); });
}

int64_t Milliseconds(FunctionCallInfo fcinfo, int index, const char* what) {
  if (PG_ARGISNULL(index)) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("%s must not be null", what)));
  }
  const Interval* value = PG_GETARG_INTERVAL_P(index);
  int64_t days = value->day + int64_t{value->month} * DAYS_PER_MONTH;
  int64_t milliseconds = value->time / 1000 + days * SECS_PER_DAY * 1000;
  if (milliseconds <= 0) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("%s must be positive", what)));
  }
  return milliseconds;
}

void SetTimeout(shared::RequestArguments& arguments, FunctionCallInfo fcinfo, int index) {
  arguments.timeout_ms =
      static_cast<uint32_t>(Min(Milliseconds(fcinfo, index, "timeout"), kMaxTimeoutMs));
}

}  // namespace pgquorum::api

PGQUORUM_FUNCTION(pgquorum_command) {
  return pgquorum::api::CallCommand(get_func_name(fcinfo->flinfo->fn_oid), fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_view) {
  return pgquorum::api::CallView(get_func_name(fcinfo->flinfo->fn_oid), fcinfo);
}

// Functions of release 0.1.0 keep their own symbols, in the library and in the SQL: during a
// rolling upgrade either version of the SQL runs on either version of the library.
PGQUORUM_FUNCTION(pgquorum_pause_failover) {
  return pgquorum::api::CallCommand("pause_failover", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_resume_failover) {
  return pgquorum::api::CallCommand("resume_failover", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_remove_member) {
  return pgquorum::api::CallCommand("remove_member", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_history) {
  return pgquorum::api::CallView("history", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_settings) {
  return pgquorum::api::CallView("settings", fcinfo);
}
