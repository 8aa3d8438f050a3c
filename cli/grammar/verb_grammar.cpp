// Puts the commands of verb.h into CLI11's grammar, and reads the whole grammar back for completion
// and the manual page.
#include "cli/grammar/verb_grammar.h"

#include <memory>

#include "cli/backup/verbs.h"
#include "cli/grammar/verb.h"
#include "pgcommon/version.h"

namespace pgquorum::cli {
namespace {

const char* GroupSummary(const std::string& name) {
  return name == "stats"    ? "Resource usage and replication figures"
         : name == "alert"  ? "Alert rules and their state"
         : name == "backup" ? "Backups and their repository"
         : name == "dr"     ? "Regions and disaster recovery"
         : name == "shard"  ? "Shard groups of distributed tables"
         : name == "rac"    ? "Cache Fusion: several instances on shared storage"
         : name == "config" ? "Settings of the cluster"
                            : "";
}

CLI::App* AddPath(CLI::App& app, const Verb& verb) {
  CLI::App* parent = &app;
  std::string names = verb.path;
  if (const std::size_t blank = names.find(' '); blank != std::string::npos) {
    const std::string group = names.substr(0, blank);
    const auto found =
        app.get_subcommands([&](CLI::App* known) { return known->check_name(group); });
    parent = found.empty() ? app.add_subcommand(group, GroupSummary(group))->require_subcommand(1)
                           : found.front();
    names.erase(0, blank + 1);
  }
  const std::vector<std::string> spellings = CLI::detail::split(names, '|');
  CLI::App* command = parent->add_subcommand(spellings.front(), verb.summary);
  for (std::size_t i = 1; i < spellings.size(); ++i) {
    command->alias(spellings[i]);
  }
  return command;
}

CLI::Option* AddTypedOption(CLI::App& command, const Parameter& parameter,
                            Arguments::Value& value) {
  switch (parameter.type) {
    case Parameter::Type::kFlag:
      return command.add_flag(parameter.names, value.flag, parameter.help);
    case Parameter::Type::kList:
      return command.add_option(parameter.names, value.list, parameter.help);
    case Parameter::Type::kNumber:
    case Parameter::Type::kSeconds:
      value.number = parameter.default_value.empty() ? 0 : std::stoi(parameter.default_value);
      return command.add_option(parameter.names, value.number, parameter.help)
          ->check(CLI::Range(parameter.min, parameter.max));
    case Parameter::Type::kText:
      break;
  }
  value.text = parameter.default_value;
  return command.add_option(parameter.names, value.text, parameter.help);
}

void AddVerb(CLI::App& app, Verb verb, CommonOptions& common, Action& action) {
  CLI::App* command = AddPath(app, verb);
  const auto arguments = std::make_shared<Arguments>();
  if (verb.kind == Verb::Kind::kReport) {
    command->add_option("--node", arguments->asked_node,
                        "Ask this member, found through the first");
    verb.parameters.push_back(FlagParameter("--watch,-W", "Repeat until interrupted"));
    verb.parameters.push_back(NumberParameter("--interval", "Seconds between repetitions", 1, 86400)
                                  .Default("2")
                                  .Needs("--watch"));
    verb.parameters.push_back(
        NumberParameter("--count", "Stop after so many repetitions", 1, 1'000'000)
            .Needs("--watch"));
  }
  std::map<std::string, const CLI::Option*> options;
  for (const Parameter& parameter : verb.parameters) {
    CLI::Option* option = AddTypedOption(*command, parameter, arguments->values[parameter.Key()]);
    option->required(parameter.required)->default_str(parameter.default_value);
    if (!parameter.choices.empty()) {
      option->check(CLI::IsMember(parameter.choices));
    }
    if (!parameter.needs.empty()) {
      option->needs(command->get_option(parameter.needs));
    }
    options[parameter.Key()] = option;
  }
  if (verb.kind != Verb::Kind::kLocal) {
    AddCommonOptions(*command, common);
  }
  command->callback([verb = std::move(verb), arguments, options, &common, &action] {
    for (const auto& [key, option] : options) {
      arguments->values[key].given = option->count() > 0;
    }
    common.target_used = verb.kind != Verb::Kind::kLocal;
    common.json_printed = true;
    arguments->target = common.target;
    arguments->json = common.json;
    const char* data = std::getenv("PGDATA");
    ConnectionTarget& target = arguments->target;
    if (verb.kind == Verb::Kind::kServer && data != nullptr &&
        (target.data + target.url + target.host + target.port).empty()) {
      target.data = data;
    }
    action = [&verb, arguments] { return RunVerb(verb, *arguments); };
  });
}

OptionHelp DescribeOption(const CLI::Option& option) {
  OptionHelp help;
  for (const std::string& name : option.get_lnames()) {
    help.names.push_back("--" + name);
  }
  for (const std::string& name : option.get_snames()) {
    help.names.push_back("-" + name);
  }
  help.positional = option.get_positional() ? option.get_name(true) : "";
  help.description = option.get_description();
  help.takes_value = option.get_items_expected_max() > 0;
  help.required = option.get_required();
  help.default_value = option.get_default_str();
  const std::string type = option.get_type_name();  // TEXT:{a,b}
  if (const std::size_t open = type.find('{'); open != std::string::npos) {
    help.choices = CLI::detail::split(type.substr(open + 1, type.find('}') - open - 1), ',');
  }
  return help;
}

std::vector<Verb> HelpVerbs(const CLI::App& app) {
  const auto completion = [](const Arguments& arguments) -> Result<Output> {
    const std::string script = CompletionScript(arguments["shell"].text).value_or("");
    return Output(script, {{"text", script}});
  };
  const auto manual = [&app](const Arguments&) -> Result<Output> {
    const std::string page = ManualPage(DescribeGrammar(app), kVersion);
    return Output(page, {{"text", page}});
  };
  return {LocalVerb("completion", "Print the completion script for a shell",
                    {TextParameter("shell", "The shell").OneOf({"bash", "zsh", "fish"}).Required()},
                    completion),
          LocalVerb("man", "Print the manual page", {}, manual)};
}

}  // namespace

void AddCommonOptions(CLI::App& command, CommonOptions& common) {
  ConnectionTarget& target = common.target;
  command.add_option("--data", target.data, "Data directory of a member on this machine");
  command.add_option("--url", target.url, "Connection string of a member");
  command.add_option("--host", target.host, "Host or socket directory of a member");
  command.add_option("--port", target.port, "Its PostgreSQL port");
  command.add_option("--user,-U", target.user, "Role to connect as");
  command.add_option("--dbname", target.dbname, "Database to connect to (default: postgres)");
  command.add_flag("--json", common.json, "For programs");
}

void AddTableVerbs(CLI::App& app, CommonOptions& common, Action& action) {
  for (const std::vector<Verb>& table :
       {NodeVerbs(), ClusterVerbs(), ReportVerbs(), ConfigVerbs(), AlertVerbs(), RacVerbs(),
        RegionVerbs(), ShardVerbs(), BackupVerbs(),
        std::vector<Verb>{UpgradeVerb(), DoctorVerb(), ScriptVerb()}, OtherSpellings(),
        HelpVerbs(app)}) {
    for (const Verb& verb : table) {
      AddVerb(app, verb, common, action);
    }
  }
}

CommandHelp DescribeGrammar(const CLI::App& app) {
  CommandHelp help{{app.get_name()}, app.get_description(), {}, {}};
  help.names.insert(help.names.end(), app.get_aliases().begin(), app.get_aliases().end());
  for (const CLI::Option* option : app.get_options()) {
    help.options.push_back(DescribeOption(*option));
  }
  const auto shown = [](const CLI::App* command) { return !command->get_group().empty(); };
  for (const CLI::App* command : app.get_subcommands(shown)) {
    help.commands.push_back(DescribeGrammar(*command));
  }
  return help;
}

}  // namespace pgquorum::cli
