// One virtual IP address on a network interface of this machine. Linux only.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"
#include "cluster/virtual_ip/addresses.h"

namespace pgquorum::virtual_ip {

inline constexpr uint32_t kMaxLifetimeS = 602;

struct Binding {
  Address address;
  std::string interface;
};

// Makes CAP_NET_ADMIN and CAP_NET_RAW effective, which the rest needs.
Status RaiseCapabilities();

// Whether the address is there as Assign() leaves it. An error if the interface cannot take it, or
// something else has set it on this machine: taking that over would make it expire.
Result<bool> IsAssigned(const Binding& binding);

// Adds the address or renews it. The kernel removes it when the lifetime has passed.
Status Assign(const Binding& binding, uint32_t lifetime_s);

// Absent is fine.
Status Remove(const Binding& binding);

// A gratuitous ARP request or an unsolicited neighbor advertisement, which may get lost.
void Announce(const Binding& binding);

}  // namespace pgquorum::virtual_ip
