// The commands that set a node up.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"

namespace pgquorum::cli {

struct NodeOptions {
  std::string data;
  std::string bindir;
  std::string state_directory;  // empty: the data directory's path plus ".pgquorum"
};

struct InitOptions : NodeOptions {
  std::string node_id;
  std::string cluster;
  std::string listen;
  std::string raft;
  std::string socket_directory;
  std::vector<std::string> settings;  // NAME=VALUE
  std::vector<std::string> hba_lines;
};
Status NodeInit(const InitOptions& options);

struct JoinOptions : NodeOptions {
  std::string token;  // "-": read from standard input, so that it is in no process list
  std::string node_id;
  std::string cluster_address;
  bool insecure = false;  // the cluster runs with pgquorum.tls = off
  bool witness = false;
  bool observer = false;
  std::vector<std::string> settings;   // of a witness: NAME=VALUE
  std::vector<std::string> hba_lines;  // of a witness
  std::string listen;
  std::string raft;
  std::string socket_directory;
};
Status ClusterJoin(const JoinOptions& options);

}  // namespace pgquorum::cli
