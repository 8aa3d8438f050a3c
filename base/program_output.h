// Why a program failed, in its own words.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace pgquorum {

// The first error in a program's output: what follows is its consequence, or advice on usage.
// Without one, the last line that is not indented. One line of printable ASCII.
std::string ErrorReason(std::string_view output, std::size_t max_bytes = 400);

}  // namespace pgquorum

#include "base/pure.h"
