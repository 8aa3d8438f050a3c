// pgquorum node detach: turns a copy of a member's data directory into an ordinary server's.
#pragma once

#include "cli/common/files.h"
#include "cli/grammar/grammar.h"

namespace pgquorum::cli {

// Without any check that it is a copy.
Status DetachCopy(const fs::path& data);

void AddDetachVerb(CLI::App* node, Action& action);

}  // namespace pgquorum::cli
