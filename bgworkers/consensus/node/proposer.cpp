#include "pgcommon/pg.h"

#include <utility>

#include "bgworkers/consensus/node/proposer.h"
#include "cluster/failover/feature_level.h"

namespace pgquorum::consensus {

using failover::kMs;
using failover::TimeNs;

namespace {

constexpr TimeNs kRepeatInterval = 50 * kMs;
constexpr TimeNs kProposalTimeout = 10'000 * kMs;
// A request of a backend waits for so many halves of the longest election timeout before it is told
// that nobody leads.
constexpr uint64_t kHalfElectionsWaitedFor = 3;

}  // namespace

Proposer::Proposer(NodeRuntime& node)
    : node_(node),
      session_(kHalfElectionsWaitedFor * static_cast<uint64_t>(node.options().raft.longest_ms()) /
                   2 * kMs,
               [this](const raft::SessionCommand& command, raft::SessionClient::Answer answer) {
                 node_.raft_host().ProposeSession(
                     command,
                     [this, answer = std::move(answer)](const Status& status, raft::Index index,
                                                        const std::string& result) {
                       node_.inbox().Post(Inbox::Kind::kAnswer, [answer, status, index, result] {
                         answer(status, index, result);
                       });
                     });
               }) {}

void Proposer::ProposeOnce(const failover::Command& command, std::function<bool()> wanted,
                           std::function<void(const Result<failover::ApplyResult>&)> done) {
  if (const Status supported =
          failover::CheckMembersSupport(command, node_.cluster(), node_.peers());
      !supported.ok()) {
    return done(supported);
  }
  session_.Submit(failover::Encode(command), std::move(wanted),
                  [this, done = std::move(done)](const Status& status, const std::string& result) {
                    if (!status.ok()) {
                      done(status);
                      return;
                    }
                    node_.Refresh();
                    Result<failover::ApplyResult> applied = DecodeApplyResult(result);
                    bool refused = applied.ok() && !applied.value().status.ok();
                    done(refused ? applied.value().status : std::move(applied));
                  });
}

void Proposer::Propose(const failover::Command& command, std::function<void(const Status&)> done) {
  const uint64_t until = shmem::BootTimeNs() + kProposalTimeout;
  ProposeOnce(
      command, [until] { return shmem::BootTimeNs() < until; },
      [done = std::move(done)](const Result<failover::ApplyResult>& applied) {
        done(applied.status());
      });
}

// While a member runs release 0.1.0 the command goes alone: only the server log has it.
failover::Command Proposer::WithAudit(failover::AuditEvent event,
                                      const std::optional<failover::Command>& command) const {
  event.node = node_.identity().node_name;
  failover::Shorten(event);
  const failover::Command audited =
      failover::Audited{std::move(event), command ? failover::Encode(*command) : ""};
  return command && !failover::CheckMembersSupport(audited, node_.cluster(), node_.peers()).ok()
             ? *command
             : audited;
}

void Proposer::ProposeAgain(TimeNs now) {
  if (now >= repeat_due_) {
    repeat_due_ = now + kRepeatInterval;
    session_.Repeat(static_cast<uint64_t>(now));
  }
}

}  // namespace pgquorum::consensus
