// The commands that set a node up.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/status.h"

namespace pgquorum::cli {

struct NodeOptions {
  std::string data;
  std::string bindir;
  std::string state_directory;  // empty: the data directory's path plus ".pgquorum"
};

struct SetupOptions : NodeOptions {
  std::string node_id;
  std::string listen;
  std::string raft;
  std::string socket_directory;
  std::string wal_directory;
  std::vector<std::string> settings;  // NAME=VALUE
  std::vector<std::string> hba_lines;
};

struct InitOptions : SetupOptions {
  std::string cluster;
  bool dry_run = false;
  bool empty_unlogged_tables = false;
};
Status NodeInit(const InitOptions& options);

struct JoinOptions : SetupOptions {
  std::string token;  // "-": read from standard input, so that it is in no process list
  std::string cluster_address;
  bool insecure = false;  // the cluster runs with pgquorum.tls = off
  bool witness = false;
  bool observer = false;
  bool adopt = false;      // the data directory is a standby's, and is kept
  std::string repository;  // of backups, to take the data from
  std::string stanza;
  std::string secrets;
  // For a major upgrade.
  std::map<std::string, std::string> tablespaces;  // see SetupPlan
  bool caller_starts = false;
};
Status ClusterJoin(const JoinOptions& options);

struct StandbyClusterOptions : SetupOptions {
  std::string cluster;
  std::string token;
  std::string cluster_address;
};
Status StandbyClusterInit(const StandbyClusterOptions& options);

}  // namespace pgquorum::cli
