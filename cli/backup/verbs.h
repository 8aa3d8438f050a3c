// The commands `backup` and `restore`.
#pragma once

#include <vector>

#include "cli/grammar/verb.h"

namespace pgquorum::cli {

std::vector<Verb> BackupVerbs();
Verb RestoreVerb();

// --repository, --stanza and --secrets
std::vector<Parameter> RepositoryParameters();

}  // namespace pgquorum::cli
