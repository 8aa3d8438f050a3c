#include "router/program/network.h"

#include <chrono>
#include <cstddef>
#include <cstring>

#include <netdb.h>

#include "router/runtime/local_socket.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kLookupLifetimeMs = 2000;

std::vector<Address> LookUp(const std::string& host, uint16_t port, int flags) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = flags | AI_NUMERICSERV;
  addrinfo* list = nullptr;
  std::vector<Address> addresses;
  if (getaddrinfo(host.c_str(), std::to_string(port).c_str(), &hints, &list) == 0) {
    for (const addrinfo* info = list; info != nullptr; info = info->ai_next) {
      Address& address = addresses.emplace_back();
      address.size = info->ai_addrlen;
      std::memcpy(&address.bytes, info->ai_addr, info->ai_addrlen);
    }
    freeaddrinfo(list);
  }
  return addresses;
}

}  // namespace

const std::vector<Address>& Resolver::Find(const std::string& host, uint16_t port, int64_t now_ms) {
  const auto [found, is_new] = entries_.try_emplace({host, port});
  Entry& entry = found->second;
  if (is_new) {
    entry.addresses = LookUp(host, port, AI_NUMERICHOST);
    entry.expires_ms = entry.addresses.empty() ? 0 : INT64_MAX;
  }
  if (!entry.lookup.valid() && now_ms >= entry.expires_ms) {
    entry.lookup = std::async(std::launch::async, LookUp, host, port, 0);
  } else if (entry.lookup.valid() &&
             entry.lookup.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
    if (std::vector<Address> addresses = entry.lookup.get(); !addresses.empty()) {
      entry.addresses = std::move(addresses);
    }
    entry.expires_ms = now_ms + kLookupLifetimeMs;
  }
  return entry.addresses;
}

std::unique_ptr<Socket> Network::Connect(const DataNode& node, Service service,
                                         Receiver& receiver) {
  if (node.id == options_.node_id && !options_.socket_directory.empty()) {
    const std::string path =
        options_.socket_directory + "/.s.PGSQL." + std::to_string(options_.port);
    Address address;
    address.size = UnixAddress(path, reinterpret_cast<sockaddr_un&>(address.bytes));
    return streams_.Connect({address}, nullptr, receiver);
  }
  Result<TlsSession> tls = service == Service::kServer
                               ? NewMemberSession(options_.pki_directory, node.name)
                               : Result<TlsSession>(TlsSession());
  if (!tls.ok()) {
    return streams_.Failed(tls.status().message(), receiver);
  }
  const uint16_t port = service == Service::kRouterCancel ? node.router_port : node.port;
  return streams_.Connect(resolver_.Find(node.host, port, NowMs()), std::move(tls).value(),
                          receiver);
}

}  // namespace pgquorum::router
