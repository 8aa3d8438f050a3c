// Network isolation, from both sides: a fenced node shuts its clients out and confirms that, and
// every other node ends the WAL stream to it. New connections are refused at login.
#include "pgcommon/pg.h"

#include <vector>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/postgres/postgres_sessions.h"
#include "bgworkers/consensus/task.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/fencing/fence_check.h"

namespace pgquorum::consensus {
namespace {

class IsolationTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    // An old prefix of the log may hold a fence that was lifted, or lack one that stands. Until
    // then the refusal in shared memory outlasts a worker, and a restarted server admits nobody.
    if (!state.current) {
      return state.Now() + kInterval;
    }
    const std::optional<failover::Fence> fence = FindFence(state.cluster, state.self);
    if (!fence) {
      host.RefuseClients(shared::Refusal::kFenced, false);
      isolated_ = false;
    } else if (!fencing::Leads(state.cluster, state.self)) {
      Isolate(state, *fence, host);
    }
    if (state.cluster.records().InSpace(failover::kFenceSpace).empty()) {
      return failover::kNever;
    }
    EndStreams(state, host.server().postgres());
    return state.Now() + kInterval;
  }

 private:
  static constexpr failover::TimeNs kInterval = 100 * failover::kMs;

  void Isolate(const NodeState& state, failover::Fence fence, TaskHost& host) {
    host.RefuseClients(shared::Refusal::kFenced, true);
    std::vector<int32_t> sessions = ClientSessions();
    if (!isolated_) {
      ereport(LOG, (errmsg("pgquorum: this node is fenced")));
      isolated_ = true;
      // Replication clients too. A member that needs WAL from here connects again.
      for (const WalSenderFact& sender : host.server().postgres().senders) {
        sessions.push_back(sender.pid);
      }
    }
    TerminateSessions(sessions);
    const failover::LocalFacts& facts = host.server().facts();
    const bool quiet = sessions.empty() && facts.pg == failover::PgState::kStandby &&
                       !facts.upstream && !facts.receiver_running;
    if (quiet && !fence.power && !fence.verified() && !confirming_) {
      confirming_ = true;
      fence.verified_us = UnixMicroseconds();
      fence.verified_by = state.cluster.NameOf(state.self);
      host.Propose(PutFence(state.cluster, state.self, fence),
                   [this](const Status&) { confirming_ = false; });
    }
  }

  static void EndStreams(const NodeState& state, const PostgresFacts& postgres) {
    for (const auto& [id, member] : state.cluster.members()) {
      if (!IsFenced(state.cluster, id)) {
        continue;
      }
      std::string prefix = failover::StandbyName(member.info.name, failover::Timeline());
      prefix.pop_back();  // any timeline
      for (const WalSenderFact& sender : postgres.senders) {
        if (sender.application_name.starts_with(prefix)) {
          TerminateSessions({sender.pid});
        }
      }
    }
  }

  bool isolated_ = false;
  bool confirming_ = false;
};

const RegisteredTask<IsolationTask> kIsolationTask;

}  // namespace
}  // namespace pgquorum::consensus
