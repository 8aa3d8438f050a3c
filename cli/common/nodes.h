// The members of a cluster, as the command line finds and reaches them through any one of them.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/status.h"
#include "cli/common/sql.h"

namespace pgquorum::cli {

// Only from columns that release 0.1.0 has too.
struct NodeInfo {
  std::string name;
  std::string role;
  std::string status;
  std::string reason;
  std::string host;
  std::string port;
  std::string raft_address;
  std::string boot_id;
  bool is_self = false;
  bool connected = false;  // to the asked node's consensus worker
  bool voter = false;
  bool data_voter = false;
  bool pending_restart = false;
  double lag_ms = 0;

  // It runs and does its part, if perhaps not well or not for clients.
  bool Serves() const { return status == "healthy" || status == "degraded" || status == "drained"; }
};

// A query of the extension's objects. Says so if the extension is missing or too old for it.
Result<Rows> AskMember(Connection& connection, const std::string& query,
                       const std::vector<std::string>& parameters = {},
                       const std::function<void()>& while_waiting = {});

// The error of AskMember() for an extension that is too old.
bool NeedsNewerExtension(const Status& status);

// By name. Fails on a server that is in no cluster.
Result<std::vector<NodeInfo>> ListNodes(Connection& connection);
Result<NodeInfo> FindNode(Connection& connection, const std::string& name);

// The role of its cluster in a pair; empty outside one.
std::string PairRole(Connection& connection);

// Whether the asked node knows a Raft leader.
Result<bool> KnowsLeader(Connection& connection);

// With the role, database and credentials of `through`.
Result<Connection> ConnectToNode(const Connection& through, const NodeInfo& node);

}  // namespace pgquorum::cli
