// Keeps the local server fit beside its role: parameters, replication slots and the WAL archive.
#pragma once

#include "bgworkers/consensus/archive_keeper.h"
#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/key_keeper.h"
#include "bgworkers/consensus/node/proposer.h"
#include "bgworkers/consensus/node/restarter.h"
#include "bgworkers/consensus/node/runtime.h"
#include "bgworkers/consensus/parameter_keeper.h"
#include "cluster/failover/agent.h"
#include "cluster/policy/raft_progress.h"
#include "transport/pki.h"

namespace pgquorum::consensus {

class ServerMaintenance {
 public:
  ServerMaintenance(const NodeRuntime& node, LocalServer& server, Proposer& proposer,
                    const KeyKeeper& keys, Restarter& restarter)
      : node_(node),
        server_(server),
        proposer_(proposer),
        keys_(keys),
        restarter_(restarter),
        parameters_(node.options().data_directory, node.options().state_directory, node.self()) {}

  // Every turn.
  void InspectServer(failover::TimeNs now);
  void KeepFailoverSlots(failover::TimeNs now);
  void KeepArchive(failover::TimeNs now, failover::AgentState state,
                   failover::TimeNs lease_deadline);
  // While the server shuts down.
  bool DrainArchive(failover::TimeNs now) { return archive_.Drain(now); }
  // Once a second.
  void ReconcileSlots();

  const ParameterKeeper& parameters() const { return parameters_; }

 private:
  std::string FindWarning();

  const NodeRuntime& node_;
  LocalServer& server_;
  Proposer& proposer_;
  const KeyKeeper& keys_;
  Restarter& restarter_;
  ParameterKeeper parameters_;
  ArchiveKeeper archive_;
  RaftProgress raft_progress_;
  transport::CertificateInfo served_;  // all zero without a certificate of the administrator's
  int64_t served_as_of_ = -1;          // the reload at which it was read
  failover::TimeNs inspection_due_ = 0;
};

}  // namespace pgquorum::consensus
