// pgquorum node set-address: new addresses for a stopped node, which the cluster learns at its
// start.
#pragma once

#include "cli/grammar/grammar.h"

namespace pgquorum::cli {

void AddSetAddressVerb(CLI::App* node, Action& action);

}  // namespace pgquorum::cli
