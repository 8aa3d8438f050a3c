#include "pgcommon/pg.h"

#include "bgworkers/consensus/node/restarter.h"
#include "bgworkers/consensus/restart_order.h"
#include "bgworkers/consensus/tasks/router_pause.h"

namespace pgquorum::consensus {

void Restarter::OnRestart(const std::string& caller, const std::string& request,
                          const transport::TransportCallbacks::Answer& answer) {
  const Result<RestartOrder> order = RestartOrder::Parse(request);
  if (!order.ok()) {
    return answer(Status::Error("0A000", "this version of pgquorum does not know the request"));
  }
  if (node_.options().tls && node_.cluster().FindMember(caller) == nullptr) {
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
void Restarter::ObeyRestart(const std::string& by) {
  const auto restart = [this, by] {
    RestartAfterRouters([this, by] {
      const Status restarted = server_.RestartOrderly("asked for by " + by);
      if (!restarted.ok()) {
        ereport(LOG, (errmsg("pgquorum: could not restart: %s", restarted.message().c_str())));
      }
    });
  };
  if (node_.raft_status()->role != raft::Role::kLeader) {
    restart();
    return;
  }
  node_.raft_host().TransferLeadership(
      raft::NodeId(node_.cluster().appointment().node.value()),
      [this, restart](const Status&) { node_.inbox().Post(Inbox::Kind::kAnswer, restart); });
}

}  // namespace pgquorum::consensus
