// What the files that declare commands and their options share.
#pragma once

#include <functional>

#include <CLI/CLI.hpp>

#include "base/status.h"
#include "cli/grammar/commands.h"
#include "cli/common/console.h"

namespace pgquorum::cli {

// The command that was chosen; returns the exit code.
using Action = std::function<int()>;

inline int Finish(const Status& status) {
  return status.ok() ? kExitOk : ReportError(status);
}

// Options live as long as the program: the parser writes to them and the command reads them.
template <typename Options>
Options* Make() {
  static Options options;
  return &options;
}

inline void AddNodeOptions(CLI::App* verb, NodeOptions* options) {
  verb->add_option("--data", options->data, "Data directory")->required()->envname("PGDATA");
  verb->add_option("--bindir", options->bindir, "Directory of the server's programs");
}

void AddInitVerb(CLI::App* node, Action& action);
void AddStandbyClusterVerb(CLI::App* dr, Action& action);
void AddJoinVerb(CLI::App* cluster, Action& action);

}  // namespace pgquorum::cli
