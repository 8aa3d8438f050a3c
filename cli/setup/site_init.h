#pragma once

#include "cli/grammar/grammar.h"

namespace pgquorum::cli {

void AddSiteVerbs(CLI::App& app, Action& action);

}  // namespace pgquorum::cli
