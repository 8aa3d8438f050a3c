#include "extension/sharding/session/link.h"

#include "pgcommon/remote/connect.h"
#include "pgcommon/remote/conninfo.h"
#include "pgcommon/compat_executor.h"

#include <cinttypes>

namespace pgquorum::sharding {
namespace {

namespace remote = replication::server;

// The user's connection string overrides these.
constexpr char kLinkDefaults[] =
    "connect_timeout=2 keepalives_idle=5 keepalives_interval=2 keepalives_count=3 "
    "tcp_user_timeout=15000";
// A backend whose coordinator is gone must release its locks.
constexpr char kLinkOptions[] =
    "-c client_connection_check_interval=250 -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=2 "
    "-c tcp_keepalives_count=5 -c client_min_messages=error -c default_table_access_method=heap -c "
    "jit=off";
constexpr long kGreetingMs = 10'000;

// A shutdown, or a closed write gate.
bool EndsService(const PGresult* result) {
  const char* code = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  return code != nullptr && (strncmp(code, "57P", 3) == 0 || strcmp(code, "25006") == 0);
}

}  // namespace

bool Link::Open(const char* conninfo, const char* application_name, const char* options,
                StringInfo failures) {
  const remote::HostList hosts = remote::HostsOf(psprintf("%s %s", kLinkDefaults, conninfo));
  options = psprintf("%s %s %s", remote::PinnedOptions(), kLinkOptions, options);
  for (const char* host : Each<char>(hosts.conninfos)) {
    Close();
    PQclear(std::exchange(result_, nullptr));
    if (remote::TryHost(&connection_, host, application_name, options, hosts.timeout_ms,
                        failures)) {
      PQsetnonblocking(connection_, 1);
      if (Run("PREPARE request(bytea) AS SELECT pgquorum_internal.shard_call($1)",
              hosts.timeout_ms)) {
        return true;
      }
      appendStringInfoString(failures, PQresultErrorMessage(result_));
    }
  }
  Close();
  return false;
}

bool Link::OpenPrimary(const GroupAddress& address, StringInfo failures) {
  // By this name a group ends the sessions of older primaries, and reports who waits for whom.
  const char* name =
      psprintf("pgquorum shard %" PRIx64 ".%" PRIu64 " %d", Self().id, Self().epoch, MyProcPid);
  const auto open = [&](const char* hosts) {
    return Open(psprintf("%s %s target_session_attrs=read-write", address.conninfo, hosts), name,
                "-c role=pgquorum_shard", failures);
  };
  return open("") || (*address.hosts != '\0' &&
                      open(psprintf("host=%s port=%s hostaddr=''", address.hosts, address.ports)));
}

bool Link::OpenGroup(const GroupAddress& address, StringInfo failures) {
  if (!OpenPrimary(address, failures)) {
    return false;
  }
  if (!Run(psprintf("SELECT pgquorum_internal.shard_hello(%s, '%" PRIx64 "', %" PRIu64 ")",
                    quote_literal_cstr(address.key), Self().id, Self().epoch),
           kGreetingMs)) {
    appendStringInfoString(failures, PQresultErrorMessage(result_));
    Close();
    return false;
  }
  fingerprint_ = address.Fingerprint();
  timeline_ = PQntuples(result_) == 1 ? strtou64(PQgetvalue(result_, 0, 0), nullptr, 10) : 0;
  return true;
}

void Link::Close() {
  if (input_ != nullptr) {
    FreeWaitEventSet(std::exchange(input_, nullptr));
  }
  PQfinish(std::exchange(connection_, nullptr));
  busy_ = false;
  timeline_ = 0;
}

void Link::Sent(int outcome) {
  PQclear(std::exchange(result_, nullptr));
  busy_ = true;
  if (outcome == 0) {
    Close();
  }
}

void Link::SendSql(const char* sql) {
  Sent(PQsendQuery(connection_, sql));
}

void Link::SendRequest(std::string_view first, std::string_view second) {
  StringInfoData request;
  initStringInfo(&request);
  Put(&request, kRequestVersion, LockTimeout);
  for (const std::string_view part : {first, second}) {
    if (!part.empty()) {
      appendBinaryStringInfo(&request, part.data(), static_cast<int>(part.size()));
    }
  }
  const int binary = 1;
  Sent(
      PQsendQueryPrepared(connection_, "request", 1, &request.data, &request.len, &binary, binary));
  pfree(request.data);
}

// False if the connection is of no more use.
bool Link::Poll() {
  const bool alive = PQconsumeInput(connection_) != 0;
  while (alive && busy_ && PQisBusy(connection_) == 0) {
    PGresult* next = PQgetResult(connection_);
    busy_ = next != nullptr;
    PQclear(busy_ ? std::exchange(result_, next) : nullptr);
  }
  return alive && PQstatus(connection_) == CONNECTION_OK && !EndsService(result_);
}

bool Link::AwaitInput(long timeout_ms) {
  if (input_ == nullptr) {
    input_ = compat::CreateSessionWaitSet(3);
    AddWaitEventToSet(input_, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, nullptr);
    AddWaitEventToSet(input_, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, nullptr, nullptr);
    AddWaitEventToSet(input_, WL_SOCKET_READABLE, PQsocket(connection_), nullptr, nullptr);
  }
  WaitEvent event = {};
  WaitEventSetWait(input_, timeout_ms, &event, 1, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
  return event.events == WL_SOCKET_READABLE;
}

bool Link::Await(long timeout_ms) {
  for (const Stopwatch waited = Stopwatch::Started(); busy_ && !waited.HasRun(timeout_ms);) {
    const int unsent = PQsocket(connection_) < 0 ? -1 : PQflush(connection_);
    const long left_ms = Max(waited.LeftOf(timeout_ms), 1);
    const bool ready =
        unsent == 0
            ? AwaitInput(left_ms)
            : unsent > 0 && remote::WaitForSocket(
                                connection_, WL_SOCKET_READABLE | WL_SOCKET_WRITEABLE, left_ms);
    if (unsent < 0 || (ready && !Poll())) {
      Close();
    }
  }
  return !busy_;
}

bool Link::Finish(long timeout_ms) {
  if (!Await(timeout_ms)) {
    Close();
  }
  return succeeded();
}

bool Link::Run(const char* sql, long timeout_ms) {
  SendSql(sql);
  return Finish(timeout_ms);
}

void Link::Cancel() {
  std::array<char, 256> ignored = {};
  PGcancel* cancel = PQgetCancel(connection_);
  PQcancel(cancel, ignored.data(), ignored.size());
  PQfreeCancel(cancel);
}

StringInfoData Link::Reply() const {
  return Reader({PQgetvalue(result_, 0, 0), static_cast<Size>(PQgetlength(result_, 0, 0))});
}

}  // namespace pgquorum::sharding
