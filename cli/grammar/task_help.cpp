#include "cli/grammar/task_help.h"

#include <algorithm>
#include <sstream>
#include <string>
#include <vector>

namespace pgquorum::cli {
namespace {

constexpr std::size_t kHelpColumnWidth = 26;

struct HelpSection {
  std::string title;
  std::vector<std::string> commands;
};

std::vector<HelpSection> MainCommandsByTask() {
  return {
      {"Try it on one machine", {"sandbox up", "sandbox down"}},
      {"Set up a cluster", {"node init", "cluster token", "cluster join", "node start"}},
      {"Monitor", {"cluster status", "cluster history", "alert list", "doctor"}},
      {"Operate",
       {"cluster failover", "cluster restart", "config set", "node drain", "node stop",
        "cluster remove"}},
      {"Back up and recover", {"backup full", "backup list", "restore", "dr promote"}},
      {"Scale out", {"site init", "rac init", "shard add"}},
  };
}

HelpSection SpellingsOfOtherProducts() {
  return {"Spellings of other products",
          {"list", "switchover", "cluster-status", "cluster-failover", "replication-status",
           "drain-connections", "init-rac", "rac-status", "geo-replication-status",
           "promote-to-primary"}};
}

void PrintHelpSection(std::ostream& out, const CLI::App& app, const HelpSection& section) {
  out << '\n' << section.title << ":\n";
  for (const std::string& path : section.commands) {
    const CLI::App* command = &app;
    for (const std::string& word : CLI::detail::split(path, ' ')) {
      command = command->get_subcommand(word);
    }
    CLI::detail::format_help(out, path, command->get_description(), kHelpColumnWidth);
  }
}

std::string HelpByTask(const CLI::App* app, const std::string& name, CLI::AppFormatMode mode) {
  CLI::Formatter plain;
  plain.column_width(kHelpColumnWidth);
  std::ostringstream out;
  out << plain.make_description(app) << plain.make_usage(app, name);
  for (const HelpSection& task : MainCommandsByTask()) {
    PrintHelpSection(out, *app, task);
  }
  const HelpSection others = SpellingsOfOtherProducts();
  HelpSection own{"Subcommands", {}};
  for (const CLI::App* command : app->get_subcommands({})) {
    if (std::count(others.commands.begin(), others.commands.end(), command->get_name()) == 0) {
      own.commands.push_back(command->get_name());
    }
  }
  PrintHelpSection(out, *app, own);
  PrintHelpSection(out, *app, others);
  out << plain.make_groups(app, mode)
      << "\nAfter a subcommand, --help lists all of its commands and options.\n"
      << plain.make_footer(app);
  return out.str();
}

}  // namespace

void ArrangeHelpByTask(CLI::App& app) {
  app.formatter_fn(HelpByTask);
}

}  // namespace pgquorum::cli
