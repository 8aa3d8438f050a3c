#include "cluster/virtual_ip/interface.h"

#include <arpa/inet.h>
#include <linux/capability.h>
#include <linux/rtnetlink.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <netinet/icmp6.h>
#include <netpacket/packet.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <climits>
#include <cstring>
#include <system_error>
#include <vector>

#include "base/storage/unique_fd.h"

namespace pgquorum::virtual_ip {
namespace {

template <typename T>
std::string BytesOf(const T& value) {
  return {reinterpret_cast<const char*>(&value), sizeof(value)};
}

Status Failure(const std::string& what, int error) {
  return Status::Error("58000", "could not " + what + ": " + std::system_category().message(error));
}

// All payloads here are multiples of four bytes, and so need no padding.
std::string Attribute(uint16_t type, const std::string& payload) {
  return BytesOf(rtattr{static_cast<uint16_t>(sizeof(rtattr) + payload.size()), type}) + payload;
}

uint8_t HostPrefix(const Address& address) {
  return static_cast<uint8_t>(CHAR_BIT * address.bytes.size());
}

struct Listed {
  Address address;
  ifaddrmsg place = {};
  ifa_cacheinfo lifetimes = {UINT32_MAX, UINT32_MAX, 0, 0};
};

template <typename T>
T StartOf(std::string_view bytes) {
  T value = {};
  bytes.copy(reinterpret_cast<char*>(&value), sizeof(value));
  return value;
}

void SkipPadded(std::string_view& bytes, std::size_t size) {
  bytes.remove_prefix(std::min<std::size_t>(bytes.size(), NLMSG_ALIGN(size)));
}

Listed ParseListed(std::string_view message) {
  Listed listed;
  listed.place = StartOf<ifaddrmsg>(message);
  SkipPadded(message, sizeof(ifaddrmsg));
  while (StartOf<rtattr>(message).rta_len >= sizeof(rtattr)) {
    const auto attribute = StartOf<rtattr>(message);
    const std::string_view payload = message.substr(0, attribute.rta_len).substr(sizeof(rtattr));
    // Where there are both, the second is the peer's.
    if (attribute.rta_type == IFA_LOCAL ||
        (attribute.rta_type == IFA_ADDRESS && listed.address.bytes.empty())) {
      listed.address.bytes = payload;
    } else if (attribute.rta_type == IFA_CACHEINFO) {
      listed.lifetimes = StartOf<ifa_cacheinfo>(payload);
    }
    SkipPadded(message, attribute.rta_len);
  }
  return listed;
}

// Returns an errno, or 0. The addresses in the reply go to `listed`.
int AskKernel(uint16_t type, uint16_t flags, const std::string& body, std::vector<Listed>& listed) {
  const nlmsghdr header = {static_cast<uint32_t>(sizeof(nlmsghdr) + body.size()), type,
                           static_cast<uint16_t>(NLM_F_REQUEST | flags), 1, 0};
  const std::string request = BytesOf(header) + body;
  const UniqueFd kernel(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE));
  if (!kernel.valid() || send(kernel.get(), request.data(), request.size(), 0) < 0) {
    return errno;
  }
  constexpr std::size_t kLargestDatagram = 32'768;
  std::array<char, kLargestDatagram> buffer = {};
  for (ssize_t size = 0; (size = recv(kernel.get(), buffer.data(), buffer.size(), 0)) >= 0;) {
    std::string_view rest(buffer.data(), static_cast<std::size_t>(size));
    while (StartOf<nlmsghdr>(rest).nlmsg_len >= sizeof(nlmsghdr)) {
      const auto reply = StartOf<nlmsghdr>(rest);
      const std::string_view message = rest.substr(0, reply.nlmsg_len).substr(sizeof(nlmsghdr));
      if (reply.nlmsg_type == NLMSG_ERROR || reply.nlmsg_type == NLMSG_DONE) {
        return -StartOf<int>(message);
      }
      listed.push_back(ParseListed(message));
      SkipPadded(rest, reply.nlmsg_len);
    }
  }
  return errno;
}

// As a host address it changes no route, and no other address depends on it.
int ChangeAddress(const Binding& binding, uint16_t type, uint16_t flags,
                  const std::string& attributes) {
  const Address& address = binding.address;
  ifaddrmsg target = {};
  target.ifa_family = address.ipv6() ? AF_INET6 : AF_INET;
  target.ifa_prefixlen = HostPrefix(address);
  // The former holder may still have it, which duplicate address detection would hold against us.
  target.ifa_flags = address.ipv6() ? IFA_F_NODAD : 0;
  target.ifa_index = if_nametoindex(binding.interface.c_str());
  const std::string body = BytesOf(target) + Attribute(IFA_LOCAL, address.bytes) +
                           Attribute(IFA_ADDRESS, address.bytes) + attributes;
  std::vector<Listed> none;
  return AskKernel(type, NLM_F_ACK | flags, body, none);
}

ifreq RequestAbout(const std::string& interface) {
  ifreq request = {};
  interface.copy(request.ifr_name, IFNAMSIZ - 1);
  return request;
}

bool IsUp(const std::string& interface) {
  const UniqueFd any(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  ifreq request = RequestAbout(interface);
  return ioctl(any.get(), SIOCGIFFLAGS, &request) == 0 && (request.ifr_flags & IFF_UP) != 0;
}

// Empty unless the interface is an Ethernet one.
std::string HardwareAddress(int socket, const std::string& interface) {
  ifreq request = RequestAbout(interface);
  const bool ethernet =
      ioctl(socket, SIOCGIFHWADDR, &request) == 0 && request.ifr_hwaddr.sa_family == ARPHRD_ETHER;
  return ethernet ? std::string(request.ifr_hwaddr.sa_data, ETH_ALEN) : "";
}

template <typename Destination>
void SendTo(int socket, const std::string& packet, const Destination& to) {
  sendto(socket, packet.data(), packet.size(), MSG_DONTWAIT, reinterpret_cast<const sockaddr*>(&to),
         sizeof(to));
}

// RFC 5227, section 2.3.
void SendGratuitousArp(int socket, const Binding& binding, const std::string& hardware) {
  const arphdr header = {htons(ARPHRD_ETHER), htons(ETH_P_IP), ETH_ALEN, sizeof(in_addr),
                         htons(ARPOP_REQUEST)};
  sockaddr_ll everybody = {};
  everybody.sll_family = AF_PACKET;
  everybody.sll_protocol = htons(ETH_P_ARP);
  everybody.sll_ifindex = static_cast<int>(if_nametoindex(binding.interface.c_str()));
  everybody.sll_halen = ETH_ALEN;
  std::memset(everybody.sll_addr, UINT8_MAX, ETH_ALEN);
  const std::string& address = binding.address.bytes;
  SendTo(socket, BytesOf(header) + hardware + address + std::string(ETH_ALEN, '\0') + address,
         everybody);
}

// RFC 4861, section 7.2.6. The kernel fills in the checksum.
void SendNeighborAdvertisement(int socket, const Binding& binding, const std::string& hardware) {
  constexpr int kUnroutedHops = 255;
  setsockopt(socket, IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &kUnroutedHops, sizeof(kUnroutedHops));
  icmp6_hdr header = {};
  header.icmp6_type = ND_NEIGHBOR_ADVERT;
  header.icmp6_data32[0] = ND_NA_FLAG_OVERRIDE;
  sockaddr_in6 all_nodes = {};
  all_nodes.sin6_family = AF_INET6;
  all_nodes.sin6_scope_id = if_nametoindex(binding.interface.c_str());
  inet_pton(AF_INET6, "ff02::1", &all_nodes.sin6_addr);
  SendTo(socket,
         BytesOf(header) + binding.address.bytes + BytesOf(nd_opt_hdr{ND_OPT_TARGET_LINKADDR, 1}) +
             hardware,
         all_nodes);
}

}  // namespace

Status RaiseCapabilities() {
  constexpr uint32_t kNeeded = 1U << CAP_NET_ADMIN | 1U << CAP_NET_RAW;
  __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets = {{{kNeeded, kNeeded, 0}}};
  if (syscall(SYS_capset, &header, sets.data()) != 0) {
    return Status::Error("42501",
                         "the program lacks CAP_NET_ADMIN or CAP_NET_RAW; give it both with "
                         "setcap cap_net_admin,cap_net_raw=p");
  }
  return Status::Ok();
}

Result<bool> IsAssigned(const Binding& binding) {
  const Address& address = binding.address;
  const unsigned index = if_nametoindex(binding.interface.c_str());
  if (index == 0 || !IsUp(binding.interface)) {
    return Status::Error("55000", "interface " + binding.interface + " is missing or down");
  }
  std::vector<Listed> all;
  if (const int error = AskKernel(RTM_GETADDR, NLM_F_DUMP, BytesOf(ifaddrmsg{}), all); error != 0) {
    return Failure("list the addresses", error);
  }
  bool assigned = false;
  bool has_ipv6 = false;
  for (const Listed& listed : all) {
    const bool here = listed.place.ifa_index == index;
    has_ipv6 = has_ipv6 || (here && listed.address.ipv6());
    if (listed.address != address) {
      continue;
    }
    if (!here || listed.place.ifa_prefixlen != HostPrefix(address) ||
        listed.lifetimes.ifa_valid > kMaxLifetimeS) {
      return Status::Error("55006", "something else has set " + address.Text());
    }
    assigned = true;
  }
  if (address.ipv6() && !has_ipv6) {
    return Status::Error("55000", "interface " + binding.interface + " has no IPv6");
  }
  return assigned;
}

Status Assign(const Binding& binding, uint32_t lifetime_s) {
  // A preferred IPv6 address would become the source of the machine's own connections.
  const ifa_cacheinfo lifetimes = {binding.address.ipv6() ? 0 : lifetime_s, lifetime_s, 0, 0};
  const int error = ChangeAddress(binding, RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE,
                                  Attribute(IFA_CACHEINFO, BytesOf(lifetimes)));
  return error == 0 ? Status::Ok()
                    : Failure("add " + binding.address.Text() + " to " + binding.interface, error);
}

Status Remove(const Binding& binding) {
  const int error = ChangeAddress(binding, RTM_DELADDR, 0, "");
  return error == 0 || error == EADDRNOTAVAIL
             ? Status::Ok()
             : Failure("remove " + binding.address.Text() + " from " + binding.interface, error);
}

void Announce(const Binding& binding) {
  const bool ipv6 = binding.address.ipv6();
  const UniqueFd link(ipv6 ? socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_ICMPV6)
                           : socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (const std::string hardware = HardwareAddress(link.get(), binding.interface);
      !hardware.empty()) {
    (ipv6 ? SendNeighborAdvertisement : SendGratuitousArp)(link.get(), binding, hardware);
  }
}

}  // namespace pgquorum::virtual_ip
