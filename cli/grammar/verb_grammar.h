// The grammar of the commands that are declared as data (verb.h).
#pragma once

#include "cli/grammar/grammar.h"
#include "cli/common/sql.h"
#include "cli/text/help.h"

namespace pgquorum::cli {

// What may stand before a command as well as after it.
struct CommonOptions {
  ConnectionTarget target;
  bool json = false;
  bool target_used = false;   // by the chosen command
  bool json_printed = false;  // it has a JSON form of its own
};

void AddCommonOptions(CLI::App& command, CommonOptions& common);
void AddTableVerbs(CLI::App& app, CommonOptions& common, Action& action);

// Lets `node init` and `cluster join` do without addresses and a token (setup_defaults.cpp).
void AddSetupDefaults(CLI::App& app, Action& action);

CommandHelp DescribeGrammar(const CLI::App& app);

}  // namespace pgquorum::cli
