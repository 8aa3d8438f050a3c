// The listening sockets of the gateway and of the router.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include <sys/socket.h>

#include "base/status.h"

namespace pgquorum::gateway {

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

  // Non-blocking.
  const std::vector<int>& sockets() const { return sockets_; }

 private:
  struct Address {
    sockaddr_storage bytes;
    socklen_t size;
  };
  struct Host {
    std::string name;
    bool resolved = false;
    bool listens = false;
    bool reported = false;
    std::vector<Address> missing = {};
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

}  // namespace pgquorum::gateway
