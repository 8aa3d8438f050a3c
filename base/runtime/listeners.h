// The one place where sockets begin to listen. All are non-blocking and closed on exec, and can
// take a port whose former connections linger. An IPv6 socket takes no IPv4 connections.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include <sys/socket.h>

#include "base/status.h"
#include "base/storage/unique_fd.h"

namespace pgquorum {

struct ListenAddress {
  sockaddr_storage bytes;
  socklen_t size;
};

// The addresses of `host`, each once; "*" stands for all of this machine. May block. An error's
// message is only the reason.
Result<std::vector<ListenAddress>> ResolveListenAddresses(const std::string& host, uint16_t port);

// In 127.0.0.0/8, or ::1.
bool IsLoopbackAddress(const ListenAddress& address);

// Invalid, with errno, on failure.
UniqueFd ListenOn(const sockaddr* address, socklen_t size);

// Why ListenOn() would fail now, as an errno; 0 if it would not.
int ProbeListenAddress(const ListenAddress& address);

struct HostSockets {
  std::vector<UniqueFd> sockets;
  uint16_t port = 0;
};

// On every address of `host` that can be had now; as for PostgreSQL, one is enough. Port 0 picks a
// free one for all. An error's message is only the reason.
Result<HostSockets> ListenOnHost(const std::string& host, uint16_t port);
// Of its errors, the one for a port that another socket has.
bool IsPortTaken(const Status& status);

// For a service that goes on without the addresses that it cannot have yet.
class Listeners {
 public:
  // `hosts` as in listen_addresses. The two literals go into errors.
  Listeners(const std::string& hosts, uint16_t port, const char* purpose, const char* hint);
  Listeners(const Listeners&) = delete;
  Listeners& operator=(const Listeners&) = delete;
  ~Listeners();

  struct Progress {
    std::vector<int> opened;
    std::vector<Status> problems;  // each one only once
  };
  // Opens the sockets that are missing: an address may come up later, or a port become free.
  Progress Open();

  // At the last Open(), another program had the port on one of the addresses.
  bool taken() const;

  // Non-blocking.
  const std::vector<int>& sockets() const { return sockets_; }

 private:
  struct Host {
    std::string name;
    bool resolved = false;
    bool listens = false;
    bool reported = false;
    bool taken = false;
    std::vector<ListenAddress> missing = {};
  };

  Status CannotListen(const std::string& host, const char* why) const;
  Status Resolve(Host& host) const;
  Status Bind(Host& host, std::vector<int>& opened);

  uint16_t port_;
  const char* purpose_;
  const char* hint_;
  std::vector<Host> hosts_;
  std::vector<int> sockets_;
};

}  // namespace pgquorum
