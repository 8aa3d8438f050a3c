// The hint of a parallel query: /*+ PARALLEL */ or /*+ PARALLEL(n) */, among any other hints.
#pragma once

#include <string_view>

#include "base/status.h"

namespace pgquorum::fusion {

// After white space.
bool BeginsWithHint(std::string_view text);

// The degree of parallelism in the hint with which the text begins; 0 if that has none. 22023 if
// PARALLEL is followed by parentheses with anything but a positive number.
Result<int> ParseParallelHint(std::string_view text, int default_dop);

}  // namespace pgquorum::fusion

#include "base/pure.h"
