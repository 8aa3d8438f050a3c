// Confirms to sessions with read_from_leader that this node is still the primary.
#include "pgcommon/settings_memory.h"

#include <memory>

#include "bgworkers/consensus/leader_reads.h"

namespace pgquorum::consensus {

// A later primary acknowledges nothing before its appointment is committed. So if the state after
// a read index still names this node, no other one had acknowledged a commit when the tickets were
// drawn. Unlike the lease, this rests on no clock.
void LeaderReadConfirmer::ConfirmLeaderReads(raft::Host& host) {
  shared::LeaderReads& reads = shmem::SettingsMemory().reads;
  const uint64_t ticket = reads.asked.load();
  if (confirming_reads_ || ticket == reads.answered.load()) {
    return;
  }
  confirming_reads_ = true;
  const auto answer = [this, &reads, ticket](bool state_is_current) {
    const std::shared_ptr<const failover::ClusterState> state = machine_.published();
    const failover::Appointment& appointment = state->appointment();
    if (state_is_current && appointment.node == self_ && appointment.settled &&
        appointment.boot == server_.facts().boot) {
      reads.confirmed.store(ticket);
    }
    reads.answered.store(ticket);
    confirming_reads_ = false;
    ConditionVariableBroadcast(&reads.changed);
  };
  host.ReadIndex(raft::ReadMode::kQuorum, [this, answer](const Status& status, raft::Index) {
    inbox_.Post(Inbox::Kind::kAnswer, [answer, ok = status.ok()] { answer(ok); });
  });
}

}  // namespace pgquorum::consensus
