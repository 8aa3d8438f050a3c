#include "base/runtime/listeners.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <sstream>

#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

namespace pgquorum::gateway {
namespace {

// -1 with errno on failure.
int Listen(const sockaddr_storage& address, socklen_t size) {
  const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return -1;
  }
  const int on = 1;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (address.ss_family == AF_INET6) {
    setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
  }
  if (bind(fd, reinterpret_cast<const sockaddr*>(&address), size) == 0 &&
      listen(fd, SOMAXCONN) == 0) {
    return fd;
  }
  const int error = errno;
  close(fd);
  errno = error;
  return -1;
}

}  // namespace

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

Status Listeners::Resolve(Host& host) const {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE | AI_NUMERICSERV;
  addrinfo* list = nullptr;
  if (const int error = getaddrinfo(host.name == "*" ? nullptr : host.name.c_str(),
                                    std::to_string(port_).c_str(), &hints, &list);
      error != 0) {
    return CannotListen(host.name, gai_strerror(error));
  }
  for (const addrinfo* info = list; info != nullptr; info = info->ai_next) {
    Address address{{}, info->ai_addrlen};
    std::memcpy(&address.bytes, info->ai_addr, info->ai_addrlen);
    // A hosts file may name an address twice.
    if (std::none_of(host.missing.begin(), host.missing.end(), [&](const Address& other) {
          return std::memcmp(&other.bytes, &address.bytes, address.size) == 0;
        })) {
      host.missing.push_back(address);
    }
  }
  freeaddrinfo(list);
  host.resolved = true;
  return Status::Ok();
}

Status Listeners::Bind(Host& host, std::vector<int>& opened) {
  int error = 0;
  std::erase_if(host.missing, [&](const Address& address) {
    const int fd = Listen(address.bytes, address.size);
    if (fd < 0) {
      error = error == EADDRINUSE ? error : errno;
      return false;
    }
    host.listens = true;
    sockets_.push_back(fd);
    opened.push_back(fd);
    return true;
  });
  // A name often has an IPv6 address that the machine lacks.
  const bool harmless = error == 0 || (host.listens && error != EADDRINUSE);
  return harmless ? Status::Ok() : CannotListen(host.name, std::strerror(error));
}

}  // namespace pgquorum::gateway
