// SQL over libpq.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <libpq-fe.h>

#include "base/pinned_settings.h"
#include "base/status.h"

namespace pgquorum::cli {

struct Rows {
  std::vector<std::string> columns;
  std::vector<Oid> types;
  std::vector<std::vector<std::optional<std::string>>> values;
  std::string command;  // the command tag, as "INSERT 0 1"

  // columns.size() if there is none of that name.
  std::size_t ColumnIndex(const std::string& name) const;
  // Empty for NULL, and for a row or column that is not there.
  std::string Text(std::size_t row, const std::string& column) const;
};

// Whose statements a connection runs.
enum class Statements : uint8_t {
  kOurs,           // under the settings of base/pinned_settings.h, with text in UTF-8
  kOursInBytes,    // the same without a conversion, for the names of files and databases
  kShowsSettings,  // as kOurs, but pgquorum's own settings stay as they are configured
  kUsers,          // under the defaults of the role and the database, as in psql
};

class Connection {
 public:
  // `conninfo`: a libpq string or URI. connect_timeout is 5 s unless it sets another. A role or a
  // timeout among its `options` counts.
  static Result<Connection> Open(const std::string& conninfo,
                                 Statements statements = Statements::kOursInBytes);

  // To another server, with this connection's role, database and credentials.
  Result<Connection> OpenElsewhere(const std::string& host, const std::string& port) const;

  // Errors carry the server's SQLSTATE, detail and hint. `while_waiting` runs five times a second.
  Result<Rows> Query(const std::string& sql, const std::vector<std::string>& parameters = {},
                     const std::function<void()>& while_waiting = {});

  // Fails in a database where a user's schema has the name of one of the extension's. Query() calls
  // it by itself, unless the statements are the user's.
  Status RefuseLookAlikes();

  // For the statements that follow. Names and values are constants without quotes; a setting that
  // the server lacks is left out.
  Status Set(const std::vector<std::pair<const char*, const char*>>& settings);

  // Of the settings that the server reports by itself.
  std::string ServerSetting(const char* name) const;
  // With its password, and the one host that has answered.
  std::string Conninfo() const;
  bool InTransaction() const;
  bool HasSeveralHosts() const;

 private:
  explicit Connection(PGconn* conn) : conn_(conn, &PQfinish) {}
  Status FinishPinning(const std::string& given);
  Result<Rows> Exchange(const std::string& sql, const std::vector<std::string>& parameters,
                        const std::function<void()>& while_waiting);
  void Send(const std::string& sql, const std::vector<std::string>& parameters);

  Statements statements_ = Statements::kOurs;
  bool has_extension_ = false;  // as far as RefuseLookAlikes() has seen
  // Behind a pooler, which may give each transaction another client's session: the statements that
  // begin each of ours. Otherwise empty.
  std::vector<std::string> preamble_;
  std::unique_ptr<PGconn, decltype(&PQfinish)> conn_;
};

// For the connection string of a login of our own, which a child program may use too.
std::string OwnLoginOptions(const std::string& more = "");

// The variables with which a child program connects, so that no password is among its arguments.
std::vector<std::pair<std::string, std::string>> ConninfoEnvironment(const std::string& conninfo);

// The session ended: with its server (57P01 to 57P03), or nobody knows why.
bool SessionEnded(const Status& status);

// How the command line reaches a server: by `url` or `host`; or the server that runs in `data`,
// through its Unix socket as its own account (root becomes that account); or by libpq's
// environment. The last four override what `url` or `data` says.
struct ConnectionTarget {
  std::string url;
  std::string data;
  std::string host;
  std::string port;
  std::string user;
  std::string dbname;
};

Result<Connection> ConnectTo(const ConnectionTarget& target,
                             Statements statements = Statements::kOurs);
// It runs, but accepts no connections now.
bool ServerIsStarting(const ConnectionTarget& target);

}  // namespace pgquorum::cli
