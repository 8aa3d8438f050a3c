#include "pgcommon/pg.h"

#include "bgworkers/consensus/node/task_host.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {

void NodeTaskHost::ProposeAudited(const std::string& action, const failover::Change& change,
                                  const failover::Command& command, Done done) {
  failover::AuditEvent event;
  event.time_us = UnixMicroseconds();
  event.action = action;
  event.change = change;
  Propose(proposer_.WithAudit(std::move(event), command), std::move(done));
}

void NodeTaskHost::RefuseClients(shared::Refusal reason, bool refuse) {
  std::atomic<uint32_t>& refusals = shmem::Attach()->gate.refusals;
  const auto bit = static_cast<uint32_t>(reason);
  if (refuse) {
    refusals.fetch_or(bit);
  } else {
    refusals.fetch_and(~bit);
  }
}

}  // namespace pgquorum::consensus
