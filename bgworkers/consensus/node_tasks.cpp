// The node as the host of tasks.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

constexpr failover::TimeNs kProposalTimeout = 10'000 * failover::kMs;
constexpr std::size_t kMaxGossipBytes = 1024;

}  // namespace

NodeState Node::State() const {
  return {*cluster_, peers_, self_, current_, host_->status(), machine_.voters(), transport_.get()};
}

void Node::Propose(const failover::Command& command, Done done) {
  const uint64_t until = shmem::BootTimeNs() + kProposalTimeout;
  ProposeOnce(
      command, [until] { return shmem::BootTimeNs() < until; },
      [done = std::move(done)](const Result<failover::ApplyResult>& applied) {
        done(applied.status());
      });
}

void Node::ProposeAudited(const std::string& action, const failover::Change& change,
                          const failover::Command& command, Done done) {
  failover::AuditEvent event;
  event.time_us = UnixMicroseconds();
  event.action = action;
  event.change = change;
  Propose(WithAudit(std::move(event), command), std::move(done));
}

void Node::Gossip(const std::string& topic, std::string value) {
  // A longer value would make the peers drop the whole report, and take this node for dead.
  if (value.empty() || value.size() > kMaxGossipBytes) {
    gossip_.erase(topic);
  } else {
    gossip_[topic] = std::move(value);
  }
}

void Node::RefuseClients(shared::Refusal reason, bool refuse) {
  std::atomic<uint32_t>& refusals = shmem::Attach()->gate.refusals;
  const auto bit = static_cast<uint32_t>(reason);
  refuse ? refusals.fetch_or(bit) : refusals.fetch_and(~bit);
}

}  // namespace pgquorum::consensus
