// Restarts this node's server. Nothing of it is in the Raft log: a node that is asked twice has
// restarted by then and says so.
#pragma once

#include <string>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/runtime.h"

namespace pgquorum::consensus {

class Restarter {
 public:
  Restarter(NodeRuntime& node, LocalServer& server) : node_(node), server_(server) {}

  // A peer's RestartOrder.
  void OnRestart(const std::string& caller, const std::string& request,
                 const transport::TransportCallbacks::Answer& answer);
  void ObeyRestart(const std::string& by);

 private:
  NodeRuntime& node_;
  LocalServer& server_;
};

}  // namespace pgquorum::consensus
