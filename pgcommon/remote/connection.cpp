#include "pgcommon/remote/connection.h"

extern "C" {
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>

#include "backup/flashback_server.h"
#include "pgcommon/compat.h"
#include "pgcommon/remote/cancel.h"
#include "pgcommon/remote/conninfo.h"
#include "pgcommon/remote/restricted_login.h"
#include "pgcommon/stopwatch.h"

namespace pgquorum::remote {
namespace {

using replication::server::Stopwatch;

constexpr long kWakeMs = 1000;
constexpr long kHandlerWakeMs = 100;
// After a commit and in an abort, interrupts are held. A termination then waits this long at most.
constexpr long kTerminationMs = 1000;
constexpr int kSocketEvent = 2;  // its position in the wait set

constexpr char kHint[] = "Try the same connection string with psql on this server.";

// The server reports DateStyle with the order of the fields after a comma.
bool IsReportOf(std::string_view reported, std::string_view value) {
  return reported == value || reported.substr(0, reported.find(',')) == value;
}

}  // namespace

int ErrorCode(const PGresult* result) {
  const char* code = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  return code == nullptr || strlen(code) != 5
             ? ERRCODE_CONNECTION_FAILURE
             : MAKE_SQLSTATE(code[0], code[1], code[2], code[3], code[4]);
}

const char* ErrorMessage(const PGresult* result) {
  const char* message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
  message = message != nullptr ? message : pchomp(PQresultErrorMessage(result));
  return *message != '\0' ? message : "the server did not answer";
}

// ---- waiting -----------------------------------------------------------------------------------

// Whether the socket is ready. It may lose the connection.
bool Connection::Wait(uint32 events, long timeout_ms) {
  if (waits_ == nullptr) {
    waits_ = compat::CreateSessionWaitSet(3);
    AddWaitEventToSet(waits_, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, nullptr);
    AddWaitEventToSet(waits_, WL_POSTMASTER_DEATH, PGINVALID_SOCKET, nullptr, nullptr);
    AddWaitEventToSet(waits_, events, PQsocket(connection_), nullptr, nullptr);
  }
  ModifyWaitEvent(waits_, kSocketEvent, events, nullptr);
  const long most_ms = handle_interrupts_ != nullptr ? kHandlerWakeMs : kWakeMs;
  WaitEvent event = {};
  WaitEventSetWait(waits_, std::clamp(timeout_ms, 1L, most_ms), &event, 1, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  if (event.events == WL_POSTMASTER_DEATH) {
    // An exit would try to abort a transaction that may have committed.
    if (INTERRUPTS_CAN_BE_PROCESSED()) {
      proc_exit(1);
    }
    Disconnect();
  }
  CHECK_FOR_INTERRUPTS();
  if (handle_interrupts_ != nullptr) {
    handle_interrupts_();
  }
  return (event.events & WL_SOCKET_MASK) != 0;
}

bool Connection::AwaitInput(long timeout_ms) {
  const int unsent = PQsocket(connection_) < 0 ? -1 : PQflush(connection_);
  if (unsent >= 0 && timeout_ms > 0) {
    Wait(WL_SOCKET_READABLE | (unsent > 0 ? WL_SOCKET_WRITEABLE : 0), timeout_ms);
  }
  // Also if the socket is not ready: TLS may hold the rest of a record.
  if (unsent < 0 || PQconsumeInput(connection_) == 0) {
    Lose();
  }
  return is_open();
}

// Takes the results that have come.
void Connection::Collect() {
  while (state_ == State::kBusy && PQisBusy(connection_) == 0) {
    PGresult* next = PQgetResult(connection_);
    if (next == nullptr) {
      state_ = State::kIdle;
      return;
    }
    PQclear(std::exchange(result_, next));
    const ExecStatusType status = PQresultStatus(next);
    if (PQstatus(connection_) != CONNECTION_OK ||
        (ends_service_ != nullptr && ends_service_(next))) {
      Lose();
    } else if (status == PGRES_SINGLE_TUPLE || status == PGRES_COPY_BOTH ||
               status == PGRES_COPY_IN || status == PGRES_COPY_OUT) {
      state_ = State::kStreaming;
    }
  }
}

bool Connection::Await(long timeout_ms) {
  const Stopwatch waited = Stopwatch::Started();
  for (Collect(); state_ == State::kBusy && !waited.HasRun(timeout_ms); Collect()) {
    AwaitInput(std::max(waited.LeftOf(timeout_ms), int64_t{1}));
    if (ProcDiePending != 0 && waited.HasRun(kTerminationMs)) {
      Disconnect();
    }
  }
  return state_ != State::kBusy;
}

bool Connection::Finish(long timeout_ms) {
  if (!Await(timeout_ms)) {
    Disconnect();
  }
  return succeeded();
}

bool Connection::succeeded() const {
  return (state_ == State::kIdle || state_ == State::kStreaming) &&
         PQresultStatus(result_) != PGRES_FATAL_ERROR;
}

// ---- opening and closing -----------------------------------------------------------------------

// libpq applies connect_timeout only where it waits itself.
bool Connection::Connect(const Login& login, const char* host, long timeout_ms) {
  const std::array<const char*, 5> names = {"dbname", "application_name", "client_encoding",
                                            "options", nullptr};
  const std::array<const char*, 5> values = {
      host, login.application_name,
      login.encoding != nullptr ? login.encoding : GetDatabaseEncodingName(),
      psprintf("%s %s", pinned::LoginOptions(login.settings).c_str(), login.options), nullptr};
  connection_ = PQconnectStartParams(names.data(), values.data(), 1);
  if (connection_ == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
  }
  state_ = State::kConnecting;
  const Stopwatch waited = Stopwatch::Started();
  for (PostgresPollingStatusType next = PGRES_POLLING_WRITING; next != PGRES_POLLING_OK;) {
    if (PQstatus(connection_) == CONNECTION_BAD || next == PGRES_POLLING_FAILED ||
        waited.HasRun(timeout_ms)) {
      return false;
    }
    if (Wait(next == PGRES_POLLING_READING ? WL_SOCKET_READABLE : WL_SOCKET_WRITEABLE,
             waited.LeftOf(timeout_ms))) {
      ForgetSocket();  // libpq may go on with another one
      next = PQconnectPoll(connection_);
    }
  }
  state_ = State::kIdle;
  return PQsetnonblocking(connection_, 1) == 0;
}

// Besides kWritable, PGDATESTYLE and PGTZ of this server's environment outrank the login's options.
bool Connection::SetUp(const Login& login, long timeout_ms) {
  for (const auto& [groups, name, value] : pinned::kSettings) {
    const char* reported = (groups & login.settings) != 0 ? Parameter(name) : nullptr;
    if (reported != nullptr && !IsReportOf(reported, value) &&
        !Run(psprintf("SET %s = %s", name, quote_literal_cstr(value)), timeout_ms)) {
      return false;
    }
  }
  return login.setup == nullptr || Run(login.setup, timeout_ms);
}

bool Connection::TryOpen(const Login& login, StringInfo failures) {
  peer_ = login.peer;
  ends_service_ = login.ends_service;
  handle_interrupts_ = login.handle_interrupts;
  if (getenv(backup::kAuxiliaryVariable) != nullptr) {
    appendStringInfoString(failures,
                           "a copy for flashback or verification reaches no other server\n");
    return false;
  }
  const HostList hosts = HostsOf(login.conninfo);
  for (List* left = hosts.conninfos; left != NIL;) {
    const auto* host = static_cast<const char*>(linitial(left));
    left = list_delete_first(left);
    Close();
    if (!Connect(login, host, hosts.timeout_ms)) {
      appendStringInfoString(failures, PQerrorMessage(connection_));
      if (PQstatus(connection_) != CONNECTION_BAD) {
        appendStringInfoString(failures, "timeout expired\n");
        left = list_concat(OtherAddressesOf(connection_), left);
      }
    } else if (!used_password() && IsRestricted(host)) {
      appendStringInfoString(failures,
                             "the server did not ask for the password, which it must unless a "
                             "superuser gave the connection string: see its pg_hba.conf\n");
    } else if (!SetUp(login, hosts.timeout_ms)) {
      appendStringInfo(failures, "%s\n", ErrorMessage(result_));
    } else {
      return true;
    }
  }
  Disconnect();
  return false;
}

void Connection::ForgetSocket() {
  if (waits_ != nullptr) {
    FreeWaitEventSet(std::exchange(waits_, nullptr));
  }
}

void Connection::Disconnect() {
  ForgetSocket();
  PQfinish(std::exchange(connection_, nullptr));
  state_ = State::kClosed;
}

void Connection::Close() {
  Disconnect();
  PQclear(TakeResult());
}

// The server's last words say more than libpq's.
void Connection::Lose() {
  if (is_open() && PQresultErrorField(result_, PG_DIAG_SQLSTATE) == nullptr) {
    PQclear(std::exchange(result_, PQmakeEmptyPGresult(connection_, PGRES_FATAL_ERROR)));
  }
  Disconnect();
}

// ---- requests ----------------------------------------------------------------------------------

// libpq refuses a request in another state than kIdle, and says why.
void Connection::Sent(int accepted) {
  if (!is_open()) {
    return;
  }
  PQclear(TakeResult());
  state_ = State::kBusy;
  if (accepted == 0) {
    Lose();
  }
}

void Connection::Send(const char* sql) {
  Sent(PQsendQuery(connection_, sql));
}

void Connection::Send(const char* sql, std::span<const char* const> parameters,
                      bool binary_result) {
  Sent(PQsendQueryParams(connection_, sql, static_cast<int>(parameters.size()), nullptr,
                         parameters.data(), nullptr, nullptr, binary_result ? 1 : 0));
}

void Connection::SendPrepared(const char* name, const StringInfoData& parameter) {
  const int binary = 1;
  Sent(PQsendQueryPrepared(connection_, name, 1, &parameter.data, &parameter.len, &binary, binary));
}

bool Connection::Run(const char* sql, long timeout_ms) {
  Send(sql);
  return Finish(timeout_ms);
}

// A cancel that is not known to have arrived could still hit a later request.
void Connection::Cancel(long grace_ms, long timeout_ms) {
  if (!Await(grace_ms)) {
    if (SendCancel(connection_, timeout_ms)) {
      static_cast<void>(Finish(timeout_ms));
    } else {
      Disconnect();
    }
  }
}

void Connection::ReadRowByRow() {
  if (PQsetSingleRowMode(connection_) == 0) {
    Lose();
  }
}

bool Connection::NextRow() {
  CHECK_FOR_INTERRUPTS();
  if (state_ == State::kStreaming && PQresultStatus(result_) == PGRES_SINGLE_TUPLE) {
    state_ = State::kBusy;
  }
  Await(kForever);
  return state_ == State::kStreaming && PQresultStatus(result_) == PGRES_SINGLE_TUPLE;
}

int Connection::GetCopyData(char** message) {
  const int length = PQgetCopyData(connection_, message, 1);
  if (length < 0 && is_open()) {
    state_ = State::kBusy;
    Collect();  // the server's error, if it has come
    Lose();
  }
  return length;
}

bool Connection::PutCopyData(const StringInfoData& message) {
  return PQputCopyData(connection_, message.data, message.len) == 1 && PQflush(connection_) >= 0;
}

PGresult* Connection::TakeResult() {
  return std::exchange(result_, nullptr);
}

char* Connection::FirstValue() const {
  return PQntuples(result_) > 0 && PQnfields(result_) > 0 && PQgetisnull(result_, 0, 0) == 0
             ? pstrdup(PQgetvalue(result_, 0, 0))
             : nullptr;
}

// ---- with errors -------------------------------------------------------------------------------

void Connection::Raise() const {
  if (!is_open() || PQresultErrorField(result_, PG_DIAG_SQLSTATE) == nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_CONNECTION_FAILURE),
             errmsg(is_open() ? "%s gave an unexpected answer" : "the connection to %s was lost",
                    peer_),
             errdetail_internal(
                 "%s", succeeded() ? PQresStatus(PQresultStatus(result_)) : ErrorMessage(result_)),
             errhint(kHint)));
  }
  const char* detail = PQresultErrorField(result_, PG_DIAG_MESSAGE_DETAIL);
  const char* hint = PQresultErrorField(result_, PG_DIAG_MESSAGE_HINT);
  ereport(ERROR, (errcode(ErrorCode(result_)), errmsg("%s says: %s", peer_, ErrorMessage(result_)),
                  detail == nullptr ? 0 : errdetail_internal("%s", detail),
                  hint == nullptr ? 0 : errhint("%s", hint)));
  pg_unreachable();
}

void Connection::Open(const Login& login) {
  // libpq's message quotes the word that it cannot parse, which may be part of a password.
  if (strstr(login.conninfo, "password") != nullptr && !IsValidConninfo(login.conninfo)) {
    ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                    errmsg("the connection string of %s is invalid", login.peer),
                    errhint("Check its keywords, and put single quotes around a password that "
                            "contains spaces.")));
  }
  if (StringInfo failures = makeStringInfo(); !TryOpen(login, failures)) {
    ereport(ERROR,
            (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("could not connect to %s", login.peer),
             errdetail_internal("%s", pchomp(failures->data)), errhint(kHint)));
  }
}

void Connection::Start(const char* sql) {
  Send(sql);
  for (int unsent = 1; is_open() && unsent > 0;) {
    unsent = PQflush(connection_);
    if (unsent < 0 || (unsent > 0 && Wait(WL_SOCKET_READABLE | WL_SOCKET_WRITEABLE, kForever) &&
                       PQconsumeInput(connection_) == 0)) {
      Lose();
    }
  }
  if (!is_open()) {
    Raise();
  }
}

void Connection::Expect(ExecStatusType wanted) {
  if (!Finish(kForever) || PQresultStatus(result_) != wanted) {
    Raise();
  }
}

char* Connection::ExpectText() {
  Expect(PGRES_TUPLES_OK);
  return FirstValue();
}

void Connection::Execute(const char* sql, ExecStatusType wanted) {
  Send(sql);
  Expect(wanted);
}

char* Connection::AskForText(const char* sql) {
  Send(sql);
  return ExpectText();
}

}  // namespace pgquorum::remote
