// The verb that restarts a node's server: asked of any member, judged there, carried out by the
// node itself. Nothing of it is in the log: who is asked twice has restarted by then and says so.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/restart_order.h"
#include "bgworkers/consensus/tasks/router_pause.h"

namespace pgquorum::consensus {

using failover::NodeId;

namespace {

constexpr int kAnswerTimeoutMs = 2000;

}  // namespace

void Node::RestartNode(shared::RequestSlot* slot) {
  const failover::Member* member = cluster_->FindMember(slot->arguments.node.view());
  if (member == nullptr) {
    shmem::Answer(slot, Status::Error("22023", "there is no such member")
                            .WithHint("system.cluster_health lists the members."));
    return;
  }
  if (const Status possible = CheckRestart(State(), member->id); !possible.ok()) {
    shmem::Answer(slot, possible);
    return;
  }
  const auto peer = peers_.find(member->id);
  const RestartOrder order{peer->second.report->boot, std::string(slot->arguments.user.view()) +
                                                          " on " + options_.identity.node_name};
  Waiting waiting{slot, failover::RequestId()};
  waiting.restarting = member->id;
  waiting.boot = order.boot;
  waiting_.push_back(waiting);
  if (member->id == self_) {
    ObeyRestart(order.by);
    return;
  }
  transport_->Forward(member->id.value(), order.Format(), kAnswerTimeoutMs,
                      [this, slot, boot = order.boot](const Result<std::string>& answer) {
                        inbox_.Post(Inbox::Kind::kAnswer,
                                    [this, slot, boot, status = answer.status()] {
                                      RestartAnswered(slot, boot, status);
                                    });
                      });
}

// Accepted: the answer to the client comes with the node's first report of its new start. So it
// does when the node was gone before its answer.
void Node::RestartAnswered(shared::RequestSlot* slot, failover::BootId boot, const Status& status) {
  if (status.ok() || status.sqlstate() == "08007") {
    return;
  }
  for (auto waiting = waiting_.begin(); waiting != waiting_.end(); ++waiting) {
    if (waiting->slot == slot && waiting->boot == boot) {
      shmem::Answer(slot, status);
      waiting_.erase(waiting);
      return;
    }
  }
}

void Node::OnRestart(const std::string& caller, const std::string& request,
                     const transport::TransportCallbacks::Answer& answer) {
  const Result<RestartOrder> order = RestartOrder::Parse(request);
  if (!order.ok()) {
    return answer(Status::Error("0A000", "this version of pgquorum does not know the request"));
  }
  if (options_.tls && cluster_->FindMember(caller) == nullptr) {
    return answer(Status::Error("42501", "\"" + caller + "\" is no member of the cluster"));
  }
  if (order.value().boot != server_.facts().boot || server_.stopping()) {
    return answer(std::string());  // done
  }
  const failover::PgState pg = server_.facts().pg;
  if (pg == failover::PgState::kPrimary || pg == failover::PgState::kPromoting) {
    return answer(Status::Error("55000", "the node is the primary, or about to be"));
  }
  answer(std::string());
  ObeyRestart(order.value().by);
}

// A Raft leader hands over first: that is quicker than an election.
void Node::ObeyRestart(const std::string& by) {
  const auto restart = [this, by] {
    RestartAfterRouters([this, by] {
      const Status restarted = server_.RestartOrderly("asked for by " + by);
      if (!restarted.ok()) {
        ereport(LOG, (errmsg("pgquorum: could not restart: %s", restarted.message().c_str())));
      }
    });
  };
  if (host_->status()->role != raft::Role::kLeader) {
    restart();
    return;
  }
  host_->TransferLeadership(
      raft::NodeId(cluster_->appointment().node.value()),
      [this, restart](const Status&) { inbox_.Post(Inbox::Kind::kAnswer, restart); });
}

}  // namespace pgquorum::consensus
