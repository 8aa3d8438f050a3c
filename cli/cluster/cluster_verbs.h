// What commands with several spellings share.
#pragma once

#include <string>
#include <vector>

#include "cli/grammar/verb.h"

namespace pgquorum::cli {

std::vector<Parameter> FailoverParameters();
Result<Output> RunFailover(const Arguments& arguments);

// The document of `cluster status`, and its table.
Result<Output> ClusterStatus(Connection& connection);
// Its key "way_out" for people; empty if there are no steps.
std::string FormatWayOut(const Json& way);

// With the arguments "timeout" and "dry_run".
Result<Output> DrainNode(const Arguments& arguments, const std::string& node);

}  // namespace pgquorum::cli
