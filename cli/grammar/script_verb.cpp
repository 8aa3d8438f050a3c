// pgquorum sql, and pgquorum without a command: runs a script, and stops at its first error.
#include <algorithm>
#include <array>
#include <cstdio>

#include "cli/common/nodes.h"
#include "cli/common/rows_json.h"
#include "cli/text/script.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

constexpr std::size_t kMaxScriptBytes = std::size_t{16} << 20;

Result<std::string> ReadScript() {
  std::string script;
  std::array<char, 8192> buffer{};
  while (const std::size_t read = std::fread(buffer.data(), 1, buffer.size(), stdin)) {
    script.append(buffer.data(), read);
    if (script.size() > kMaxScriptBytes) {
      return InvalidArgument("the script is larger than 16 MB").WithHint("Load data with psql.");
    }
  }
  if (std::ferror(stdin) != 0) {
    return SystemErrorErrno("could not read standard input");
  }
  if (script.find('\0') != std::string::npos) {
    return InvalidArgument("the script contains a zero byte").WithHint("Save it as UTF-8 text.");
  }
  return script.starts_with("\xEF\xBB\xBF") ? script.substr(3) : script;  // a byte order mark
}

// The statement itself is not quoted: it may hold a password.
int ReportFailure(const ScriptStatement& statement, const Status& error) {
  const std::string hint = SessionEnded(error)
                               ? "The statement may have taken effect. Later ones were not run."
                               : error.hint();
  ReportError(Status::Error(error.sqlstate(),
                            "line " + std::to_string(statement.line) + ": " + error.message())
                  .WithDetail(error.detail())
                  .WithHint(hint));
  return kExitFailed;  // never kExitUsage: earlier statements have run
}

Result<Rows> RunStatement(Connection& connection, const ScriptStatement& statement) {
  const std::string text(statement.text);
  if (!statement.needs_execute) {
    return connection.Query(text);
  }
  const Status allowed = connection.RefuseLookAlikes();
  return allowed.ok() ? AskMember(connection, "SELECT system.execute($1)", {text})
                      : WithoutExtension(allowed);
}

void PrintResult(const ScriptStatement& statement, const Rows& rows) {
  std::string text = rows.columns.empty() ? rows.command + "\n" : FormatRows(rows);
  if (statement.needs_execute) {
    const std::string result = rows.values.empty() ? "" : rows.values[0][0].value_or("");
    text = (result.empty() ? "done" : Printable(result)) + "\n";
  }
  std::fputs(text.c_str(), stdout);
  std::fflush(stdout);
}

}  // namespace

Result<Output> RunScript(const Arguments& arguments) {
  const Result<std::string> script =
      arguments["command"].given ? arguments["command"].text : ReadScript();
  if (!script.ok()) {
    return script.status();
  }
  if (!ScriptReader(script.value()).Next()) {
    return InvalidArgument("there is neither a command nor an SQL statement to run")
        .WithHint("pgquorum --help lists the commands.");
  }
  Result<Connection> opened = ConnectTo(arguments.target, Statements::kUsers);
  const Status ready =
      opened.ok() ? opened.value().Query("SET client_encoding = 'UTF8'").status() : opened.status();
  if (!ready.ok()) {
    return ready;
  }
  Connection& connection = opened.value();
  Output output("", Json::array());
  ScriptReader reader(script.value());
  while (const auto statement =
             reader.Next(connection.ServerSetting("standard_conforming_strings") != "off")) {
    const Result<Rows> rows = RunStatement(connection, *statement);
    if (!rows.ok()) {
      output.exit_code = ReportFailure(*statement, rows.status());
      return output;
    }
    if (arguments.json) {
      output.json.push_back({{"line", statement->line},
                             {"command", rows.value().command},
                             {"rows", ToJson(rows.value())}});
    } else {
      PrintResult(*statement, rows.value());
    }
  }
  if (connection.InTransaction()) {
    output.exit_code =
        ReportError(WrongState("the script ended inside a transaction, which is rolled back")
                        .WithHint("End it with COMMIT."));
  }
  return output;
}

Verb ScriptVerb() {
  return ActionVerb("sql", "Run the SQL on standard input; also the default without a command",
                    {TextParameter("--command,-c", "The SQL to run instead")}, RunScript);
}

}  // namespace pgquorum::cli
