// The WAL archive's turn: the node's state in, a Raft entry out.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"

namespace pgquorum::consensus {

void Node::KeepArchive(failover::TimeNs now) {
  if (!current_ || !cluster_->created() || options_.identity.witness) {
    return;
  }
  const bool primary = agent_.state() == failover::AgentState::kPrimary ||
                       agent_.state() == failover::AgentState::kDraining;
  const std::optional<failover::PutRecord> entry =
      archive_.Step({.state = State(),
                     .pg = server_.postgres(),
                     .now = now,
                     .primary = primary,
                     .gate_open = shmem::GateIsOpen() && now < lease_deadline_,
                     .state_directory = options_.state_directory});
  if (entry) {
    ProposeOnce(
        *entry, [] { return true; },
        [this](const Result<failover::ApplyResult>& applied) {
          archive_.Proposed(applied.status(), static_cast<failover::TimeNs>(shmem::BootTimeNs()));
        });
  }
}

}  // namespace pgquorum::consensus
