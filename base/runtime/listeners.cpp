#include "base/runtime/listeners.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <sstream>

#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

namespace pgquorum {
namespace {

constexpr char kObjectInUse[] = "55006";

Status ListenError(int error) {
  return Status::Error(error == EADDRINUSE ? kObjectInUse : "58000", std::strerror(error));
}

const sockaddr* Generic(const ListenAddress& address) {
  return reinterpret_cast<const sockaddr*>(&address.bytes);
}

// It lies at the same place for both families.
in_port_t& PortOf(ListenAddress& address) {
  return reinterpret_cast<sockaddr_in&>(address.bytes).sin_port;
}

UniqueFd BoundSocket(const sockaddr* address, socklen_t size) {
  UniqueFd fd(socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!fd.valid()) {
    return fd;
  }
  const int on = 1;
  setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (address->sa_family == AF_INET6) {
    setsockopt(fd.get(), IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
  }
  return bind(fd.get(), address, size) == 0 ? std::move(fd) : UniqueFd();
}

// Of two addresses' errors. A name often has an IPv6 address that the machine lacks.
int MoreTelling(int earlier, int later) {
  return earlier == EADDRINUSE ? earlier : later;
}

}  // namespace

Result<std::vector<ListenAddress>> ResolveListenAddresses(const std::string& host, uint16_t port) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE | AI_NUMERICSERV;
  addrinfo* list = nullptr;
  if (const int error = getaddrinfo(host == "*" ? nullptr : host.c_str(),
                                    std::to_string(port).c_str(), &hints, &list);
      error != 0) {
    return Status::Error("58000", gai_strerror(error));
  }
  std::vector<ListenAddress> addresses;
  for (const addrinfo* info = list; info != nullptr; info = info->ai_next) {
    ListenAddress address{{}, info->ai_addrlen};
    std::memcpy(&address.bytes, info->ai_addr, info->ai_addrlen);
    // A hosts file may name an address twice.
    if (std::ranges::none_of(addresses, [&](const ListenAddress& other) {
          return std::memcmp(&other.bytes, &address.bytes, address.size) == 0;
        })) {
      addresses.push_back(address);
    }
  }
  freeaddrinfo(list);
  return addresses;
}

bool IsLoopbackAddress(const ListenAddress& address) {
  if (address.bytes.ss_family == AF_INET6) {
    return IN6_IS_ADDR_LOOPBACK(&reinterpret_cast<const sockaddr_in6&>(address.bytes).sin6_addr);
  }
  const in_addr_t bits = ntohl(reinterpret_cast<const sockaddr_in&>(address.bytes).sin_addr.s_addr);
  return bits >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
}

UniqueFd ListenOn(const sockaddr* address, socklen_t size) {
  UniqueFd fd = BoundSocket(address, size);
  return fd.valid() && listen(fd.get(), SOMAXCONN) == 0 ? std::move(fd) : UniqueFd();
}

int ProbeListenAddress(const ListenAddress& address) {
  return BoundSocket(Generic(address), address.size).valid() ? 0 : errno;
}

Result<HostSockets> ListenOnHost(const std::string& host, uint16_t port) {
  const Result<std::vector<ListenAddress>> addresses = ResolveListenAddresses(host, port);
  if (!addresses.ok()) {
    return addresses.status();
  }
  HostSockets opened{{}, port};
  int error = 0;
  for (ListenAddress address : addresses.value()) {
    PortOf(address) = htons(opened.port);
    UniqueFd fd = ListenOn(Generic(address), address.size);
    if (fd.valid() &&
        getsockname(fd.get(), reinterpret_cast<sockaddr*>(&address.bytes), &address.size) == 0) {
      opened.port = ntohs(PortOf(address));
      opened.sockets.push_back(std::move(fd));
    } else if (errno == EADDRINUSE && port != 0 && opened.sockets.empty()) {
      // Peers dial the first address, and would reach whoever has it.
      return ListenError(errno);
    } else {
      error = MoreTelling(error, errno);
    }
  }
  if (opened.sockets.empty()) {
    return ListenError(error);
  }
  return opened;
}

bool IsPortTaken(const Status& status) {
  return status.sqlstate() == kObjectInUse;
}

Status Listeners::CannotListen(const std::string& host, const char* why) const {
  return Status::Error("58000", std::string("could not listen for ") + purpose_ + " on \"" + host +
                                    "\" port " + std::to_string(port_) + ": " + why)
      .WithHint(hint_);
}

Listeners::Listeners(const std::string& hosts, uint16_t port, const char* purpose, const char* hint)
    : port_(port), purpose_(purpose), hint_(hint) {
  std::string spaced = hosts;
  std::replace(spaced.begin(), spaced.end(), ',', ' ');
  std::istringstream words(spaced);
  for (std::string name; words >> name;) {
    hosts_.push_back({name});
  }
  if (hosts_.empty()) {
    hosts_.push_back({""});  // fails to resolve, which is reported
  }
}

Listeners::~Listeners() {
  for (const int fd : sockets_) {
    close(fd);
  }
}

Listeners::Progress Listeners::Open() {
  Progress progress;
  // A lookup may block, so it is not repeated once there are clients to keep waiting.
  const bool serving = !sockets_.empty();
  for (Host& host : hosts_) {
    Status status = host.resolved || serving ? Status::Ok() : Resolve(host);
    if (status.ok()) {
      status = Bind(host, progress.opened);
    }
    if (!status.ok() && !host.reported) {
      host.reported = true;
      progress.problems.push_back(std::move(status));
    }
  }
  return progress;
}

bool Listeners::taken() const {
  return std::ranges::any_of(hosts_, &Host::taken);
}

Status Listeners::Resolve(Host& host) const {
  Result<std::vector<ListenAddress>> addresses = ResolveListenAddresses(host.name, port_);
  if (!addresses.ok()) {
    return CannotListen(host.name, addresses.status().message().c_str());
  }
  host.missing = std::move(addresses).value();
  host.resolved = true;
  return Status::Ok();
}

Status Listeners::Bind(Host& host, std::vector<int>& opened) {
  int error = 0;
  std::erase_if(host.missing, [&](const ListenAddress& address) {
    const int fd = ListenOn(Generic(address), address.size).Release();
    if (fd < 0) {
      error = MoreTelling(error, errno);
      return false;
    }
    host.listens = true;
    sockets_.push_back(fd);
    opened.push_back(fd);
    return true;
  });
  host.taken = error == EADDRINUSE;
  const bool harmless = error == 0 || (host.listens && error != EADDRINUSE);
  return harmless ? Status::Ok() : CannotListen(host.name, std::strerror(error));
}

}  // namespace pgquorum
