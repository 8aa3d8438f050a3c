#pragma once

#include <string>
#include <string_view>

namespace pgquorum::transport {

// As 64 hexadecimal digits.
std::string Sha256Hex(std::string_view bytes);

}  // namespace pgquorum::transport
