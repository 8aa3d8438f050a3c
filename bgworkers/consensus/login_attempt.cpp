#include "bgworkers/consensus/login_attempt.h"

#include <libpq-fe.h>
#include <netdb.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <clocale>
#include <memory>
#include <vector>

#include "base/pinned_settings.h"
#include "base/quoting.h"
#include "transport/prober.h"

namespace pgquorum::consensus {
namespace {

using Clock = std::chrono::steady_clock;
using failover::LoginOutcome;

// A login that waits for a lock keeps its process when it is given up, so it is rarely repeated.
constexpr std::chrono::seconds kAnswerTimeout{60};
constexpr int kStopCheckMs = 10;

// libpq's errors are judged by their text, which lc_messages would translate.
class UntranslatedMessages {
 public:
  UntranslatedMessages() = default;
  ~UntranslatedMessages() { uselocale(before_); }
  UntranslatedMessages(const UntranslatedMessages&) = delete;
  UntranslatedMessages& operator=(const UntranslatedMessages&) = delete;

 private:
  static locale_t PlainLocale() {
    static const locale_t kPlain = newlocale(LC_ALL_MASK, "C", nullptr);
    return kPlain;
  }

  locale_t before_ = uselocale(PlainLocale());
};

// A library that cannot be loaded keeps every client out, and must keep the probe out too.
pinned::LoginOptions ProbeOptions() {
  pinned::LoginOptions options;
  for (const pinned::Setting& setting : pinned::kSettings) {
    if ((setting.groups & pinned::kUndisturbed) != 0 &&
        std::string_view(setting.name) != "local_preload_libraries") {
      options.Add(setting);
    }
  }
  return options;
}

// The host that libpq would look up; empty if there is none.
std::string NameToResolve(const std::string& conninfo) {
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfoParse(conninfo.c_str(), nullptr), PQconninfoFree);
  const auto value_of = [&](std::string_view keyword) -> std::string {
    const PQconninfoOption* one = options.get();
    while (one != nullptr && one->keyword != nullptr && one->keyword != keyword) {
      ++one;
    }
    return one == nullptr || one->val == nullptr ? "" : one->val;
  };
  const std::string host = value_of("host");
  return value_of("hostaddr").empty() && !host.starts_with('/') && !host.starts_with('@') ? host
                                                                                          : "";
}

// Options that name all addresses of `host`; empty if it has none, or after `stop`. Nothing could
// end a lookup inside libpq, and the worker's exit would wait for it.
std::string AddressOptions(const std::string& host, const std::atomic<bool>& stop) {
  transport::Resolver resolver;  // a new one remembers no former address
  std::vector<transport::Address> addresses;
  for (int pause_ms = 1; !stop.load() && resolver.Resolve(host, 0, addresses) ==
                                             transport::Resolver::Outcome::kPending;
       pause_ms = std::min(2 * pause_ms, kStopCheckMs)) {
    poll(nullptr, 0, pause_ms);
  }
  std::string names;
  std::string numbers;
  for (const transport::Address& address : addresses) {
    std::array<char, NI_MAXHOST> number = {};
    if (getnameinfo(reinterpret_cast<const sockaddr*>(&address.storage), address.length,
                    number.data(), number.size(), nullptr, 0, NI_NUMERICHOST) == 0) {
      names.append(names.empty() ? "" : ",").append(host);
      numbers.append(numbers.empty() ? "" : ",").append(number.data());
    }
  }
  return names.empty() ? ""
                       : " host=" + QuoteConninfo(names) + " hostaddr=" + QuoteConninfo(numbers);
}

// Not pgcommon/remote's Connection, which waits on the process's latch.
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
  const UntranslatedMessages untranslated;
  std::string conninfo =
      attempt.conninfo + " dbname=postgres options=" + QuoteConninfo(ProbeOptions().c_str());
  if (const std::string name = NameToResolve(conninfo); !name.empty()) {
    const std::string addresses = AddressOptions(name, stop);
    if (addresses.empty()) {
      return {stop.load() ? LoginOutcome::kBusy : LoginOutcome::kUnreachable,
              "could not translate host name \"" + name + "\" to address"};
    }
    conninfo += addresses;
  }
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
