// Answers the other cluster of a pair, and `pgquorum dr init` of one that wants to be it.
#pragma once

#include <functional>
#include <string>

#include "bgworkers/consensus/task.h"
#include "transport/transport.h"

namespace pgquorum::consensus {

// `state` is asked again after a Raft entry. `leader_term` as in failover::PartnerStatus.
void ServePartner(const std::string& request, const std::function<NodeState()>& state,
                  uint64_t leader_term, TaskHost& host,
                  const transport::TransportCallbacks::Answer& answer);

}  // namespace pgquorum::consensus
