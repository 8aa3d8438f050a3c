#include "cli/grammar/verb.h"

#include <algorithm>

#include "base/text.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli {
namespace {

// In the input syntax of the SQL type.
std::string SqlValue(const Parameter& parameter, const Arguments::Value& value) {
  switch (parameter.type) {
    case Parameter::Type::kFlag:
      return value.flag ? "on" : "off";
    case Parameter::Type::kList:
      return TextArrayLiteral(value.list);
    case Parameter::Type::kNumber:
      return std::to_string(value.number);
    case Parameter::Type::kSeconds:
      return std::to_string(value.number) + " s";
    case Parameter::Type::kText:
      break;
  }
  return value.text;
}

Result<Output> ShowView(const std::string& query, const std::vector<std::string>& columns,
                        const std::vector<Parameter>& parameters, const Arguments& arguments) {
  std::vector<std::string> values;
  values.reserve(parameters.size());
  for (const Parameter& parameter : parameters) {
    values.push_back(SqlValue(parameter, arguments[parameter.Key()]));
  }
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> rows =
      connection.ok() ? AskMember(connection.value(), query, values) : connection.status();
  if (!rows.ok()) {
    return rows.status();
  }
  return Output(FormatRows(rows.value(), arguments["detail"].flag ? rows.value().columns : columns),
                ToJson(rows.value()));
}

Result<Output> Call(const std::string& function, const std::vector<Parameter>& parameters,
                    std::string done, const Arguments& arguments) {
  std::vector<std::pair<std::string, std::string>> given;
  for (const Parameter& parameter : parameters) {
    const Arguments::Value& value = arguments[parameter.Key()];
    if (value.given || !parameter.default_value.empty()) {
      given.emplace_back(parameter.Key(), SqlValue(parameter, value));
    }
  }
  Result<Connection> connection = arguments.Connect();
  Result<Output> called =
      connection.ok() ? CallFunction(connection.value(), function, given) : connection.status();
  if (connection.ok() && SessionEnded(called.status())) {
    return Status::Error("08007", "the session ended before the outcome was known")
        .WithDetail(called.status().message())
        .WithHint("Check on another node with: pgquorum cluster audit");
  }
  if (!called.ok() || done.empty() || arguments["dry_run"].flag) {
    return called;
  }
  if (const std::size_t at = done.find("{}"); at != std::string::npos) {
    done.replace(at, 2, given.front().second);
  }
  return Message(done, called.value().json);
}

}  // namespace

Parameter Parameter::Required() && {
  required = true;
  return std::move(*this);
}

Parameter Parameter::Default(std::string value) && {
  default_value = std::move(value);
  return std::move(*this);
}

Parameter Parameter::OneOf(std::vector<std::string> words) && {
  choices = std::move(words);
  return std::move(*this);
}

Parameter Parameter::Needs(std::string option) && {
  needs = std::move(option);
  return std::move(*this);
}

std::string Parameter::Key() const {
  std::string key = names.substr(0, names.find(','));
  key.erase(0, key.find_first_not_of('-'));
  std::replace(key.begin(), key.end(), '-', '_');
  return key;
}

Parameter FlagParameter(std::string names, std::string help) {
  return {Parameter::Type::kFlag, std::move(names), std::move(help)};
}

Parameter TextParameter(std::string names, std::string help) {
  return {Parameter::Type::kText, std::move(names), std::move(help)};
}

Parameter ListParameter(std::string names, std::string help) {
  return {Parameter::Type::kList, std::move(names), std::move(help)};
}

Parameter NumberParameter(std::string names, std::string help, int min, int max) {
  Parameter parameter(Parameter::Type::kNumber, std::move(names), std::move(help));
  parameter.min = min;
  parameter.max = max;
  return parameter;
}

Parameter TimeoutParameter(std::string help, int max) {
  Parameter parameter = NumberParameter("--timeout", std::move(help), 1, max);
  parameter.type = Parameter::Type::kSeconds;
  return parameter;
}

Parameter NodeParameter() {
  return TextParameter("node", "Name of the node").Required();
}

Parameter DryRunParameter() {
  return FlagParameter("--dry-run", "Check, and say what would happen, without changing anything");
}

Parameter LimitParameter() {
  return NumberParameter("--limit", "Number of entries, the newest first", 1, 100'000)
      .Default("20");
}

const Arguments::Value& Arguments::operator[](const std::string& key) const {
  static const Value kNotGiven;
  const auto found = values.find(key);
  return found == values.end() ? kNotGiven : found->second;
}

Result<Connection> Arguments::Connect() const {
  Result<Connection> connection = ConnectTo(target, statements);
  if (!connection.ok() || asked_node.empty()) {
    return connection;
  }
  const Result<NodeInfo> node = FindNode(connection.value(), asked_node);
  if (!node.ok()) {
    return node.status();
  }
  return node.value().is_self ? std::move(connection)
                              : ConnectToNode(connection.value(), node.value());
}

Output Message(const std::string& line, Json keys) {
  keys["message"] = line;
  return {Printable(line) + "\n", std::move(keys)};
}

Result<Output> Printed(const Status& status) {
  return status.ok() ? Result<Output>(Output()) : status;
}

Verb LocalVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
               Handler run) {
  return {Verb::Kind::kLocal, std::move(path), std::move(summary), std::move(parameters),
          std::move(run)};
}

Verb ActionVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run) {
  return {Verb::Kind::kAction, std::move(path), std::move(summary), std::move(parameters),
          std::move(run)};
}

Verb ReportVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run) {
  return {Verb::Kind::kReport, std::move(path), std::move(summary), std::move(parameters),
          std::move(run)};
}

Verb ServerVerb(std::string path, std::string summary, std::vector<Parameter> parameters,
                Handler run) {
  return {Verb::Kind::kServer, std::move(path), std::move(summary), std::move(parameters),
          std::move(run)};
}

Verb ViewVerb(std::string path, std::string summary, std::string query,
              std::vector<std::string> columns, std::vector<Parameter> parameters) {
  const bool shortened = !columns.empty();
  Handler show = [query = std::move(query), columns = std::move(columns),
                  parameters](const Arguments& arguments) {
    return ShowView(query, columns, parameters, arguments);
  };
  if (shortened) {
    parameters.push_back(FlagParameter("--detail", "Show every column"));
  }
  return ReportVerb(std::move(path), std::move(summary), std::move(parameters), std::move(show));
}

Verb CallVerb(std::string path, std::string summary, std::string function,
              std::vector<Parameter> parameters, std::string done) {
  Handler call = [function = std::move(function), parameters,
                  done = std::move(done)](const Arguments& arguments) {
    return Call(function, parameters, done, arguments);
  };
  return ActionVerb(std::move(path), std::move(summary), std::move(parameters), std::move(call));
}

Result<Output> CallFunction(Connection& connection, const std::string& function,
                            const std::vector<std::pair<std::string, std::string>>& arguments,
                            const std::function<void()>& while_waiting) {
  std::vector<std::string> named;
  std::vector<std::string> values;
  bool dry_run = false;
  for (const auto& [name, value] : arguments) {
    values.push_back(value);
    named.push_back("\"" + name + "\" => $" + std::to_string(values.size()));
    dry_run = dry_run || (name == "dry_run" && value == "on");
  }
  const Result<Rows> rows =
      AskMember(connection, "SELECT system." + function + "(" + JoinWords(named, ", ") + ")",
                values, while_waiting);
  if (!rows.ok()) {
    return rows.status();
  }
  const std::string result = rows.value().values[0][0].value_or("");
  const char* without_result = dry_run ? "all checks passed, and nothing was changed" : "done";
  return Message(result.empty() ? without_result : result,
                 {{"result", result}, {"dry_run", dry_run}});
}

}  // namespace pgquorum::cli
