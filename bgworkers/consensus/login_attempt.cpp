#include "bgworkers/consensus/login_attempt.h"

#include <libpq-fe.h>
#include <poll.h>

#include <chrono>
#include <memory>

namespace pgquorum::consensus {
namespace {

using Clock = std::chrono::steady_clock;
using failover::LoginOutcome;

// A login that waits for a lock keeps its process when it is given up, so it is rarely repeated.
constexpr std::chrono::seconds kAnswerTimeout{60};
constexpr int kStopCheckMs = 10;

class Session {
 public:
  Session(const std::string& conninfo, const std::atomic<bool>& stop)
      : connection_(PQconnectStart(conninfo.c_str()), PQfinish), stop_(stop) {}

  LoginResult Run(const char* query, std::chrono::nanoseconds connect_timeout) {
    if (connection_ == nullptr) {
      return {LoginOutcome::kBusy, "out of memory"};
    }
    PQsetErrorVerbosity(connection_.get(), PQERRORS_VERBOSE);
    PQsetNoticeProcessor(
        connection_.get(), [](void*, const char*) {}, nullptr);
    const LoginResult connected = Connect(connect_timeout);
    return connected.outcome == LoginOutcome::kAccepted ? Ask(query) : connected;
  }

 private:
  LoginResult Connect(std::chrono::nanoseconds connect_timeout) {
    PGconn* connection = connection_.get();
    const Clock::time_point connected_by = Clock::now() + connect_timeout;
    bool connected = false;
    PostgresPollingStatusType next =
        PQstatus(connection) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
    while (next != PGRES_POLLING_OK) {
      if (next == PGRES_POLLING_FAILED) {
        return JudgeLoginError(LastAddressError(), connected);
      }
      connected = PQstatus(connection) != CONNECTION_STARTED;
      if (!Await(next == PGRES_POLLING_READING ? POLLIN : POLLOUT,
                 connected ? answered_by_ : connected_by)) {
        return connected || stop_.load()
                   ? LoginResult{LoginOutcome::kBusy, "no answer in time"}
                   : LoginResult{LoginOutcome::kUnreachable, "no connection in time"};
      }
      next = PQconnectPoll(connection);
    }
    return {};
  }

  // A name can have several addresses, and libpq keeps the error of each.
  std::string_view LastAddressError() const {
    const std::string_view all = PQerrorMessage(connection_.get());
    const std::size_t last = all.rfind("connection to server");
    return last == std::string_view::npos ? all : all.substr(last);
  }

  LoginResult Ask(const char* query) {
    PGconn* connection = connection_.get();
    bool going = PQsendQuery(connection, query) == 1;
    while (going && PQisBusy(connection) == 1) {
      going = Await(POLLIN, answered_by_) && PQconsumeInput(connection) == 1;
    }
    const std::unique_ptr<PGresult, decltype(&PQclear)> result(
        going ? PQgetResult(connection) : nullptr, PQclear);
    const ExecStatusType status = PQresultStatus(result.get());
    if (status != PGRES_EMPTY_QUERY && status != PGRES_TUPLES_OK) {
      return {LoginOutcome::kBusy, "the query got no result"};
    }
    // The server logs a client that leaves with something unread.
    while (PQisBusy(connection) == 1 && Await(POLLIN, answered_by_) &&
           PQconsumeInput(connection) == 1) {
    }
    return {};
  }

  // The socket is looked at once more after the deadline: this thread may not have run.
  bool Await(short events, Clock::time_point deadline) const {
    pollfd socket{PQsocket(connection_.get()), events, 0};
    for (bool late = false; !late && !stop_.load();) {
      late = Clock::now() >= deadline;
      if (poll(&socket, 1, late ? 0 : kStopCheckMs) > 0) {
        return true;
      }
    }
    return false;
  }

  std::unique_ptr<PGconn, decltype(&PQfinish)> connection_;
  const std::atomic<bool>& stop_;
  Clock::time_point answered_by_ = Clock::now() + kAnswerTimeout;
};

}  // namespace

LoginResult TryLogin(const LoginAttempt& attempt, const std::atomic<bool>& stop) {
  const std::chrono::nanoseconds timeout(attempt.connect_timeout);
  const std::string conninfo = attempt.conninfo + " options='' dbname=postgres";
  // The empty query goes through the server's main loop, and appears in no statistics of
  // statements.
  LoginResult as_client = Session(conninfo, stop).Run("", timeout);
  if (as_client.outcome == LoginOutcome::kUnreachable ||
      (!attempt.thorough && as_client.outcome != LoginOutcome::kDenied)) {
    return as_client;
  }
  return CombineLogins(
      std::move(as_client),
      Session(conninfo + " replication=true", stop).Run("IDENTIFY_SYSTEM", timeout));
}

}  // namespace pgquorum::consensus
