// pgquorum node detach: turns a copy of a member's data directory into an ordinary server's.
#pragma once

#include "cli/grammar.h"

namespace pgquorum::cli {

void AddDetachVerb(CLI::App* node, Action& action);

}  // namespace pgquorum::cli
