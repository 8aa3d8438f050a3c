// The arguments of pgquorum-router, which the consensus worker passes in this order.
#pragma once

#include <cstdint>
#include <string>

#include <sys/types.h>

namespace pgquorum::router {

struct Options {
  pid_t postmaster = 0;
  uint64_t cluster_id = 0;
  uint64_t node_id = 0;
  std::string node_name;
  std::string host;
  uint16_t port = 0;
  std::string socket_directory;  // empty: the own server is reached by TCP too
  std::string pki_directory;
  // Of the other arguments than the first, and the program file. A router with another one replaces
  // this one.
  std::string fingerprint;
};

}  // namespace pgquorum::router
