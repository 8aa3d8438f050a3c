// The value of pgquorum.virtual_ip, and root's list of who may hold which address.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::virtual_ip {

inline constexpr char kPermitFile[] = "/etc/pgquorum/virtual_ip.conf";
inline constexpr std::size_t kMaxAddresses = 8;

struct Address {
  std::string bytes;  // 4 or 16, in network order
  bool ipv6() const { return bytes.size() > 4; }
  std::string Text() const;
  bool operator==(const Address&) const = default;
};

// Separated by commas; none for an empty text. 22023 unless all are different unicast addresses.
Result<std::vector<Address>> ParseAddresses(std::string_view list);

// Whether a server with this listen_addresses accepts connections to an address that comes and
// goes.
bool ListensOn(std::string listen_addresses, const Address& address);

// The interface on which the account may hold the address. `permits` has lines of the form
// ACCOUNT ADDRESS INTERFACE, and comments after #. If there is none: F0000 if a line is malformed,
// else 42501.
Result<std::string> PermittedInterface(std::string_view permits, const std::string& account,
                                       const Address& address);

}  // namespace pgquorum::virtual_ip
