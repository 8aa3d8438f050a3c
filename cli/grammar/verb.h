// Commands as data. verb_grammar.cpp turns them into options, help, completion and the manual page.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "cli/common/console.h"
#include "cli/common/rows_json.h"
#include "cli/common/sql.h"

namespace pgquorum::cli {

struct Parameter {
  enum class Type { kFlag, kText, kList, kNumber, kSeconds };

  Parameter(Type its_type, std::string its_names, std::string its_help)
      : type(its_type), names(std::move(its_names)), help(std::move(its_help)) {}

  Parameter Required() &&;
  Parameter Default(std::string value) &&;
  Parameter OneOf(std::vector<std::string> words) &&;
  Parameter Needs(std::string option) &&;
  // The first name, without leading dashes and with underscores: "dry_run".
  std::string Key() const;

  Type type;
  std::string names;  // "node,--to,--target"; a name without dashes is positional
  std::string help;
  bool required = false;
  std::string default_value;
  std::vector<std::string> choices;
  std::string needs;
  int min = 0;
  int max = 0;
};

Parameter FlagParameter(std::string names, std::string help);
Parameter TextParameter(std::string names, std::string help);
Parameter ListParameter(std::string names, std::string help);
Parameter NumberParameter(std::string names, std::string help, int min, int max);
Parameter TimeoutParameter(std::string help = "Seconds to wait", int max = 3600);
Parameter NodeParameter();
Parameter DryRunParameter();
Parameter LimitParameter();

// What was typed, by Parameter::Key(). A key that the verb does not have reads as not given.
struct Arguments {
  struct Value {
    bool given = false;
    bool flag = false;
    int number = 0;
    std::string text;
    std::vector<std::string> list;
  };

  const Value& operator[](const std::string& key) const;
  // To the member that the options name, or through it to the one of a report's --node.
  Result<Connection> Connect() const;

  std::map<std::string, Value> values;
  ConnectionTarget target;
  std::string asked_node;
  Statements statements = Statements::kOurs;
  bool json = false;
};

// A result in both forms, so that every command has --json.
struct Output {
  // NOLINTNEXTLINE(bugprone-exception-escape): Json() throws only for a type that is not null
  Output() = default;  // the command has printed its result itself
  Output(std::string for_people, Json for_programs, int code = kExitOk)
      : text(std::move(for_people)), json(std::move(for_programs)), exit_code(code) {}

  std::string text;
  Json json;
  int exit_code = kExitOk;
};

// One line, and {"message": …} with the given keys.
Output Message(const std::string& line, Json keys = Json::object());

// Output() or the error.
Result<Output> Printed(const Status& status);

using Handler = std::function<Result<Output>(const Arguments&)>;

struct Verb {
  enum class Kind {
    kLocal,   // reaches no member
    kAction,  // has the connection options
    kReport,  // changes nothing; also has --node and --watch
    kServer,  // as kAction, and --data defaults to PGDATA
  };

  Kind kind;
  std::string path;  // "node drain"; aliases of the last word follow it after '|'
  std::string summary;
  std::vector<Parameter> parameters;
  Handler run;
};

// scripts/lint.d/87_commands finds the commands by the names of these functions.
Verb LocalVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
               Handler run);
Verb ActionVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run);
Verb ReportVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run);
Verb ServerVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run);

// Shows the rows of `query`: `columns` in the table (empty: all), all of them in JSON and with
// --detail. The parameters, in their order, are $1, $2, …; one that is not given is ''.
Verb ViewVerb(std::string path, std::string summary, std::string query,
              std::vector<std::string> columns = {}, std::vector<Parameter> parameters = {});

// Calls system.FUNCTION with the parameters that were given as named arguments. Prints `done`, in
// which {} stands for the first parameter; if that is empty or in a dry run, the function's result.
Verb CallVerb(std::string path, std::string summary, std::string function,
              std::vector<Parameter> parameters, std::string done = "");

// The call itself, for handlers that do more.
Result<Output> CallFunction(Connection& connection, const std::string& function,
                            const std::vector<std::pair<std::string, std::string>>& arguments,
                            const std::function<void()>& while_waiting = {});

// A table of the `columns` that the rows have (empty: all), colored by what they say.
std::string FormatRows(const Rows& rows, const std::vector<std::string>& columns = {});

// Runs it, repeatedly with --watch, and prints. Returns the exit code.
int RunVerb(const Verb& verb, const Arguments& arguments);

// The tables of commands.
std::vector<Verb> ClusterVerbs();
std::vector<Verb> NodeVerbs();
std::vector<Verb> ReportVerbs();
std::vector<Verb> ConfigVerbs();
std::vector<Verb> AlertVerbs();
std::vector<Verb> RacVerbs();
std::vector<Verb> RegionVerbs();
std::vector<Verb> ShardVerbs();
std::vector<Verb> OtherSpellings();
Verb UpgradeVerb();
Verb DoctorVerb();
Verb ScriptVerb();

// Without a command: the SQL on standard input. Does not connect if that holds no statement.
Result<Output> RunScript(const Arguments& arguments);

}  // namespace pgquorum::cli
