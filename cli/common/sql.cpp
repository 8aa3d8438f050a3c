#include "cli/common/sql.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string_view>

#include <poll.h>

#include "cli/config/config_text.h"
#include "cli/common/console.h"
#include "cli/setup/node_config.h"
#include "cli/common/server.h"

namespace pgquorum::cli {
namespace {

std::string Field(const PGresult* result, int code) {
  const char* text = PQresultErrorField(result, code);
  return text == nullptr ? "" : text;
}

Status ErrorOf(const PGresult* result, PGconn* conn) {
  const std::string state = Field(result, PG_DIAG_SQLSTATE);
  if (state.size() != 5) {
    return Status::Error(kConnectionFailure, "lost the connection to the server")
        .WithDetail(OneLine(PQerrorMessage(conn)));
  }
  Status status = Status::Error(state, Field(result, PG_DIAG_MESSAGE_PRIMARY));
  if (const std::string detail = Field(result, PG_DIAG_MESSAGE_DETAIL); !detail.empty()) {
    static_cast<void>(std::move(status).WithDetail(detail));
  }
  if (const std::string hint = Field(result, PG_DIAG_MESSAGE_HINT); !hint.empty()) {
    static_cast<void>(std::move(status).WithHint(hint));
  }
  return status;
}

void PrintNotice(void* /*context*/, const char* message) {
  std::fputs(Printable(message).c_str(), stderr);
}

// Takes the options, and returns them as a connection string to which more can be appended.
std::string Keywords(PQconninfoOption* options) {
  std::string conninfo;
  for (const PQconninfoOption* option = options; option != nullptr && option->keyword != nullptr;
       ++option) {
    if (option->val != nullptr) {
      conninfo.append(option->keyword).append("=").append(QuoteConninfo(option->val)).append(" ");
    }
  }
  PQconninfoFree(options);
  return conninfo;
}

// The `options` that the string, a service file or the environment gives. libpq combines them only
// for a connection, so this starts one that it refuses before it opens anything.
std::string GivenOptions(const std::string& conninfo) {
  const char* const keywords[] = {"dbname", "password", "sslmode", nullptr};
  const char* const values[] = {conninfo.c_str(), "none", "invalid", nullptr};
  const std::unique_ptr<PGconn, decltype(&PQfinish)> refused(
      PQconnectStartParams(keywords, values, 1), &PQfinish);
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfo(refused.get()), &PQconninfoFree);
  for (const PQconninfoOption* option = options.get();
       option != nullptr && option->keyword != nullptr; ++option) {
    if (std::string_view(option->keyword) == "options" && option->val != nullptr) {
      return option->val;
    }
  }
  return "";
}

bool IsPgquorums(const pinned::Setting& setting) {
  return std::string_view(setting.name).starts_with("pgquorum");
}

// As an option of the login, DateStyle would also replace the default order of day and month.
bool IsSetAtLogin(const pinned::Setting& setting, Statements statements) {
  return (setting.groups & pinned::kOwnStatements & ~pinned::kRole) != 0 &&
         (statements != Statements::kShowsSettings || !IsPgquorums(setting)) &&
         std::string_view(setting.name) != "DateStyle";
}

// The `given` options outrank our limits, and nothing else.
std::string PinningOptions(Statements statements, const std::string& given) {
  pinned::LoginOptions limits;
  pinned::LoginOptions others;
  for (const pinned::Setting& setting : pinned::kSettings) {
    if (IsSetAtLogin(setting, statements)) {
      ((setting.groups & pinned::kLimits) != 0 ? limits : others).Add(setting);
    }
  }
  return limits.c_str() + (" " + given) + others.c_str() + " -c " + pinned::kCommandMark + "=on";
}

// An empty value leaves the choice to the string or the environment.
PGconn* LogIn(const std::string& conninfo, const std::string& options, const char* encoding) {
  // Later values win: defaults first, then what the string says, which expand_dbname splits up.
  const char* const keywords[] = {"connect_timeout", "fallback_application_name", "dbname",
                                  "options",         "client_encoding",           nullptr};
  const char* const values[] = {"5",      "pgquorum", conninfo.c_str(), options.c_str(),
                                encoding, nullptr};
  return PQconnectdbParams(keywords, values, 1);
}

using ResultPointer = std::unique_ptr<PGresult, decltype(&PQclear)>;

ResultPointer NextResult(PGconn* conn, const std::function<void()>& while_waiting) {
  constexpr int kTickMs = 200;
  while (while_waiting && PQisBusy(conn) == 1) {
    pollfd socket{PQsocket(conn), POLLIN, 0};
    if (poll(&socket, 1, kTickMs) == 0) {
      while_waiting();
    }
    if (PQconsumeInput(conn) == 0) {
      break;
    }
  }
  return {PQgetResult(conn), &PQclear};
}

// The last result of the statements that were sent, or their first error.
ResultPointer AwaitResult(PGconn* conn, const std::function<void()>& while_waiting) {
  ResultPointer last(nullptr, &PQclear);
  do {
    while (ResultPointer next = NextResult(conn, while_waiting)) {
      const ExecStatusType status = PQresultStatus(next.get());
      if (status == PGRES_COPY_IN) {
        PQputCopyEnd(conn, "pgquorum sends no COPY data; use psql");
      } else if (status == PGRES_COPY_OUT) {
        return next;  // an error to the caller, who does not use the connection again
      } else if (status == PGRES_PIPELINE_SYNC) {
        PQexitPipelineMode(conn);
      } else if (!last || PQresultStatus(last.get()) != PGRES_FATAL_ERROR) {
        last = std::move(next);
      }
      if (PQstatus(conn) == CONNECTION_BAD) {
        break;
      }
    }
  } while (PQstatus(conn) == CONNECTION_OK && PQpipelineStatus(conn) != PQ_PIPELINE_OFF);
  return last;
}

}  // namespace

std::size_t Rows::ColumnIndex(const std::string& name) const {
  return static_cast<std::size_t>(std::find(columns.begin(), columns.end(), name) -
                                  columns.begin());
}

std::string Rows::Text(std::size_t row, const std::string& column) const {
  const std::size_t at = ColumnIndex(column);
  return row < values.size() && at < columns.size() ? values[row][at].value_or("") : "";
}

Status Connection::Set(const std::vector<std::pair<const char*, const char*>>& settings) {
  std::string rows;
  for (const auto& [name, value] : settings) {
    rows.append(rows.empty() ? "('" : ", ('").append(name).append("', '").append(value) += "')";
  }
  const bool pooled = !preamble_.empty();
  const std::string sql = std::string("SELECT pg_catalog.set_config(name, value, ") +
                          (pooled ? "true" : "false") + ") FROM (VALUES " + rows +
                          ") s (name, value) "
                          "WHERE pg_catalog.current_setting(name, true) IS NOT NULL";
  if (pooled) {
    preamble_.push_back(sql);
  }
  return pooled ? Status::Ok() : Query(sql).status();
}

// What the options of the login have not done.
Status Connection::FinishPinning(const std::string& given) {
  const Result<Rows> mark =
      Query("SELECT pg_catalog.current_setting($1, true)", {pinned::kCommandMark});
  // 0A000: a standby refuses the default of SERIALIZABLE, which our options would have replaced.
  if (!mark.ok() && mark.status().sqlstate() != "0A000") {
    return mark.status();
  }
  const bool pooled = !mark.ok() || mark.value().Text(0, "current_setting") != "on";
  if (pooled) {
    preamble_ = {"SET transaction_isolation = 'read committed'"};  // ends with the transaction
  }
  const auto is_given = [&](const std::string& name) {
    return given.find(name + "=") != std::string::npos;
  };
  std::vector<std::pair<const char*, const char*>> settings = {{"DateStyle", "ISO"}};
  for (const pinned::Setting& setting : pinned::kSettings) {
    const bool dropped = pooled && IsSetAtLogin(setting, statements_);
    const bool follows_login = (setting.groups & (pinned::kWritable | pinned::kSetByServer)) != 0 &&
                               !IsPgquorums(setting) && !is_given(setting.name);
    if (dropped || follows_login) {
      settings.emplace_back(setting.name, setting.value);
    }
  }
  Status status = Set(settings);
  // Another login may have its privileges from its default role. A superuser only loses by one.
  // If pg_roles is closed to the role, it stays.
  if (status.ok() && !is_given("role") && ServerSetting("is_superuser") != "on") {
    const Result<Rows> superuser =
        Query("SELECT FROM pg_roles WHERE rolname = session_user AND rolsuper");
    status = superuser.ok() && !superuser.value().values.empty() ? Set({{"role", "none"}}) : status;
  }
  // These two have no conversion. A pooler keeps the encoding for each client.
  const std::string stored = ServerSetting("server_encoding");
  if (status.ok() && statements_ != Statements::kOursInBytes && stored != "UTF8" &&
      stored != "SQL_ASCII" && stored != "MULE_INTERNAL") {
    status = Query("SET client_encoding = 'UTF8'").status();
  }
  return status;
}

Result<Connection> Connection::Open(const std::string& conninfo, Statements statements) {
  const bool pins = statements != Statements::kUsers;
  const std::string given = pins ? GivenOptions(conninfo) : "";
  const char* encoding = pins ? "SQL_ASCII" : "";  // converts nothing, so every database takes it
  Connection connection(LogIn(conninfo, pins ? PinningOptions(statements, given) : "", encoding));
  // PgBouncer's refusal of `options`.
  if (pins && std::string_view(PQerrorMessage(connection.conn_.get()))
                      .find("unsupported startup parameter") != std::string_view::npos) {
    connection = Connection(LogIn(conninfo, "", encoding));
  }
  if (PQstatus(connection.conn_.get()) != CONNECTION_OK) {
    return Status::Error(kConnectionFailure, "could not connect to the server")
        .WithDetail(OneLine(PQerrorMessage(connection.conn_.get())));
  }
  connection.statements_ = statements;
  PQsetNoticeProcessor(connection.conn_.get(), PrintNotice, nullptr);
  if (const Status set = pins ? connection.FinishPinning(given) : Status::Ok(); !set.ok()) {
    return Status::Error(kConnectionFailure, "could not connect to the server")
        .WithDetail(set.message());
  }
  return connection;
}

std::string OwnLoginOptions(const std::string& more) {
  return " options=" +
         QuoteConninfo(pinned::LoginOptions(pinned::kOwnStatements).c_str() + (" " + more));
}

Result<Connection> Connection::OpenElsewhere(const std::string& host,
                                             const std::string& port) const {
  return Open(Keywords(PQconninfo(conn_.get())) + "hostaddr='' target_session_attrs=any host=" +
                  QuoteConninfo(host) + " port=" + QuoteConninfo(port),
              statements_);
}

std::string Connection::ServerSetting(const char* name) const {
  const char* value = PQparameterStatus(conn_.get(), name);
  return value == nullptr ? "" : value;
}

std::string Connection::Conninfo() const {
  return Keywords(PQconninfo(conn_.get())) + "hostaddr=" + QuoteConninfo(PQhostaddr(conn_.get())) +
         " host=" + QuoteConninfo(PQhost(conn_.get())) +
         " port=" + QuoteConninfo(PQport(conn_.get())) +
         " password=" + QuoteConninfo(PQpass(conn_.get())) + " target_session_attrs=any";
}

std::vector<std::pair<std::string, std::string>> ConninfoEnvironment(const std::string& conninfo) {
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfoParse(conninfo.c_str(), nullptr), &PQconninfoFree);
  std::vector<std::pair<std::string, std::string>> environment;
  for (const PQconninfoOption* option = options.get();
       option != nullptr && option->keyword != nullptr; ++option) {
    if (option->envvar != nullptr && option->val != nullptr) {
      environment.emplace_back(option->envvar, option->val);
    }
  }
  return environment;
}

bool Connection::InTransaction() const {
  return PQtransactionStatus(conn_.get()) == PQTRANS_INTRANS;
}

bool Connection::HasSeveralHosts() const {
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfo(conn_.get()), &PQconninfoFree);
  for (const PQconninfoOption* option = options.get();
       option != nullptr && option->keyword != nullptr; ++option) {
    if (std::string_view(option->keyword).starts_with("host") && option->val != nullptr &&
        std::string_view(option->val).find(',') != std::string_view::npos) {
      return true;
    }
  }
  return false;
}

// A pipeline is one transaction. ALTER SYSTEM must be alone in its own, and names no object.
void Connection::Send(const std::string& sql, const std::vector<std::string>& parameters) {
  const bool pipelined = !preamble_.empty() && !sql.starts_with("ALTER SYSTEM ");
  if (pipelined) {
    PQenterPipelineMode(conn_.get());
    for (const std::string& statement : preamble_) {
      PQsendQueryParams(conn_.get(), statement.c_str(), 0, nullptr, nullptr, nullptr, nullptr, 0);
    }
  }
  std::vector<const char*> values;
  for (const std::string& parameter : parameters) {
    values.push_back(parameter.c_str());
  }
  PQsendQueryParams(conn_.get(), sql.c_str(), static_cast<int>(values.size()), nullptr,
                    values.data(), nullptr, nullptr, 0);
  if (pipelined) {
    PQpipelineSync(conn_.get());
  }
}

// A server that has loaded pgquorum refuses them too (extension/member/look_alikes.h), and has the
// last word if the catalogs are closed to the role.
Status Connection::RefuseLookAlikes() {
  static constexpr char kQuestion[] = R"(
    SELECT EXISTS (SELECT FROM pg_catalog.pg_extension
                   WHERE extname OPERATOR(pg_catalog.=) 'pgquorum') AS installed,
           (SELECT nspname FROM pg_catalog.pg_namespace
            WHERE nspname OPERATOR(pg_catalog.=) ANY ('{system, pgquorum_internal}') LIMIT 1) AS name)";
  if (has_extension_) {
    return Status::Ok();
  }
  const Result<Rows> found = Exchange(kQuestion, {}, {});
  if (!found.ok()) {
    return found.status().sqlstate() == "42501" ? Status::Ok() : found.status();
  }
  has_extension_ = found.value().Text(0, "installed") == "t";
  const std::string name = found.value().Text(0, "name");
  return has_extension_ || name.empty()
             ? Status::Ok()
             : Status::Error("3F000", "schema \"" + name + "\" is not pgquorum's");
}

Result<Rows> Connection::Query(const std::string& sql, const std::vector<std::string>& parameters,
                               const std::function<void()>& while_waiting) {
  const bool names_extension =
      statements_ != Statements::kUsers && (sql.find("system.") != std::string::npos ||
                                            sql.find("pgquorum_internal.") != std::string::npos);
  const Status allowed = names_extension ? RefuseLookAlikes() : Status::Ok();
  return allowed.ok() ? Exchange(sql, parameters, while_waiting) : allowed;
}

Result<Rows> Connection::Exchange(const std::string& sql,
                                  const std::vector<std::string>& parameters,
                                  const std::function<void()>& while_waiting) {
  Send(sql, parameters);
  const ResultPointer result = AwaitResult(conn_.get(), while_waiting);
  const ExecStatusType status = PQresultStatus(result.get());
  if (status == PGRES_COPY_OUT) {
    return Status::Error("0A000", "pgquorum reads no COPY data").WithHint("Use psql.");
  }
  if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK) {
    return ErrorOf(result.get(), conn_.get());
  }
  Rows rows;
  rows.command = PQcmdStatus(result.get());
  const int columns = PQnfields(result.get());
  for (int c = 0; c < columns; ++c) {
    rows.columns.emplace_back(PQfname(result.get(), c));
    rows.types.push_back(PQftype(result.get(), c));
  }
  for (int r = 0; r < PQntuples(result.get()); ++r) {
    std::vector<std::optional<std::string>> row;
    for (int c = 0; c < columns; ++c) {
      row.push_back(PQgetisnull(result.get(), r, c) == 1
                        ? std::nullopt
                        : std::optional<std::string>(PQgetvalue(result.get(), r, c)));
    }
    rows.values.push_back(std::move(row));
  }
  return rows;
}

bool SessionEnded(const Status& status) {
  return status.sqlstate().substr(0, 3) == "57P" || status.sqlstate() == kConnectionFailure;
}

namespace {

Result<std::string> LocalConninfo(const std::string& data) {
  const fs::path directory = Absolute(data);
  const Result<Account> account = ServerAccount(directory);
  if (!account.ok()) {
    return account.status();
  }
  if (Status s = BecomeAccount(account.value()); !s.ok()) {
    return s;
  }
  const auto server = FindRunningServer(directory);
  if (!server) {
    return WrongState("no server runs in " + directory.string())
        .WithHint("Start it with: pgquorum node start --data " + directory.string());
  }
  const std::string host =
      server->socket_directory.empty() ? server->listen_host : server->socket_directory;
  return pinned::kNamedServer + ("host=" + QuoteConninfo(host)) +
         " port=" + std::to_string(server->port) + " dbname=" + kServiceDatabase + " ";
}

Result<std::string> BaseConninfo(const ConnectionTarget& target) {
  if (!target.url.empty()) {
    PQconninfoOption* options = PQconninfoParse(target.url.c_str(), nullptr);
    return options != nullptr ? Result<std::string>(Keywords(options))
                              : InvalidArgument("--url is not a valid connection string");
  }
  if (!target.data.empty()) {
    return (target.host + target.port).empty()
               ? LocalConninfo(target.data)
               : InvalidArgument("--data cannot be combined with --host or --port");
  }
  const bool chosen = std::getenv("PGDATABASE") != nullptr || std::getenv("PGSERVICE") != nullptr;
  return chosen ? std::string() : std::string("dbname=") + kServiceDatabase + " ";
}

Result<std::string> ConninfoOf(const ConnectionTarget& target) {
  std::string overrides = target.host.empty() ? "" : "hostaddr='' ";
  for (const auto& [keyword, value] :
       {std::pair("host", target.host), std::pair("port", target.port),
        std::pair("user", target.user), std::pair("dbname", target.dbname)}) {
    overrides += value.empty() ? "" : keyword + ("=" + QuoteConninfo(value)) + " ";
  }
  if (!target.url.empty() && overrides.empty()) {
    return target.url;
  }
  const Result<std::string> base = BaseConninfo(target);
  return base.ok() ? Result<std::string>(base.value() + overrides) : base;
}

}  // namespace

Result<Connection> ConnectTo(const ConnectionTarget& target, Statements statements) {
  const Result<std::string> conninfo = ConninfoOf(target);
  Result<Connection> connection =
      conninfo.ok() ? Connection::Open(conninfo.value(), statements) : conninfo.status();
  // Without any option, release 0.1.0 took libpq's default database, which has the role's name.
  if (!connection.ok() &&
      (target.url + target.data + target.host + target.port + target.user + target.dbname)
          .empty()) {
    if (Result<Connection> other = Connection::Open("", statements); other.ok()) {
      return other;
    }
  }
  return connection;
}

bool ServerIsStarting(const ConnectionTarget& target) {
  const Result<std::string> conninfo = ConninfoOf(target);
  if (!conninfo.ok()) {
    return false;
  }
  const char* const keywords[] = {"connect_timeout", "dbname", nullptr};
  const char* const values[] = {"5", conninfo.value().c_str(), nullptr};
  return PQpingParams(keywords, values, 1) == PQPING_REJECT;
}

}  // namespace pgquorum::cli
