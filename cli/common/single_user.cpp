#include "cli/common/single_user.h"

#include <sstream>
#include <string_view>

#include "base/pinned_settings.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

// They outrank those of base/pinned_settings.h.
constexpr const char* kSettings[] = {
    // Nothing waits for long. A prepared transaction may hold locks that nobody can release now.
    "synchronous_standby_names=", "synchronous_commit=local", "lock_timeout=3s",
    "post_auth_delay=0", "session_preload_libraries=",
    // Objects are ordinary.
    "default_tablespace=", "temp_tablespaces=", "default_table_access_method=heap",
    "session_replication_role=origin",
    // Errors come in English on standard error, and in the exit code.
    "exit_on_error=on", "lc_messages=C", "log_destination=stderr", "logging_collector=off",
    "log_line_prefix=", "log_min_messages=error", "log_min_error_statement=panic",
    "log_error_verbosity=terse"};

// Tells rows from the prompts between them.
constexpr std::string_view kRowTag = "pgquorum_row\t";

Result<std::string> Execute(const SingleUser& server, const std::string& database,
                            const std::vector<std::string>& statements) {
  Command command;
  command.argv = {server.installation.Program("postgres"), "--single", "-D",
                  server.directory.config.string()};
  const pinned::Groups wanted = pinned::kOwnStatements | pinned::kWritable |
                                pinned::LimitsOfVersion(MajorVersionOf(server.directory.data));
  for (const auto& [groups, name, value] : pinned::kSettings) {
    if ((groups & wanted) != 0) {
      command.argv.insert(command.argv.end(), {"-c", std::string(name) + "=" + value});
    }
  }
  for (const char* setting : kSettings) {
    command.argv.insert(command.argv.end(), {"-c", setting});
  }
  for (const auto& [name, value] : server.limits) {
    command.argv.insert(command.argv.end(), {"-c", name + "=" + std::to_string(value)});
  }
  command.argv.insert(command.argv.end(), {"--", database});
  command.environment = {{"LC_ALL", "C"}};
  for (const std::string& statement : statements) {
    command.input += statement + "\n";
  }
  const Result<Outcome> outcome = Run(command);
  if (!outcome.ok() || outcome.value().ok()) {
    return outcome.ok() ? Result<std::string>(outcome.value().out) : outcome.status();
  }
  const std::string& said = outcome.value().err;
  const std::size_t fatal = said.find("FATAL:  ");
  const std::string error =
      fatal == std::string::npos ? said : said.substr(fatal, said.find('\n', fatal) - fatal);
  const bool missing = error.ends_with("database \"" + database + "\" does not exist");
  const bool locked = error.find("lock timeout") != std::string::npos;
  return Status::Error(missing ? "3D000" : kSystemError,
                       "SQL in single-user mode failed in database \"" + database + "\"")
      .WithDetail(OneLine(error))
      .WithHint(locked ? "Start the server as before and finish the transactions of "
                         "pg_prepared_xacts, which hold the lock."
                       : "");
}

}  // namespace

Status SingleUser::Run(const std::string& database,
                       const std::vector<std::string>& statements) const {
  return Execute(*this, database, statements).status();
}

Result<std::vector<std::string>> SingleUser::Query(const std::string& database,
                                                   const std::string& query) const {
  const Result<std::string> out = Execute(
      *this, database, {"COPY (SELECT 'pgquorum_row', * FROM (" + query + ") q) TO STDOUT"});
  if (!out.ok()) {
    return out.status();
  }
  std::vector<std::string> rows;
  std::istringstream lines(out.value());
  for (std::string line; std::getline(lines, line);) {
    if (const std::size_t at = line.find(kRowTag); at != std::string::npos) {
      rows.push_back(line.substr(at + kRowTag.size()));
    }
  }
  return rows;
}

}  // namespace pgquorum::cli
