// `pgquorum --help`: the main commands by task.
#pragma once

#include "cli/grammar/grammar.h"

namespace pgquorum::cli {

// Call it after the last command is added: later ones would inherit the layout.
void ArrangeHelpByTask(CLI::App& app);

}  // namespace pgquorum::cli
