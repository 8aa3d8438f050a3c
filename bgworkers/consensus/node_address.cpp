// A node whose address was changed (pgquorum node set-address) says so in its reports, which it can
// still send. Its peers dial it there at once, and the Raft leader updates its member entry.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"

namespace pgquorum::consensus {

failover::MemberInfo Node::ReportedInfo(const failover::Member& member) const {
  failover::MemberInfo info = member.info;
  // However old: each refusal at the former address makes the last report stale.
  const failover::PeerView* peer = State().FindPeer(member.id);
  const failover::NodeReport* report = peer != nullptr && peer->report ? &*peer->report : nullptr;
  if (report == nullptr || report->addresses.raft_host.empty()) {
    return info;
  }
  info.raft_host = report->addresses.raft_host;
  info.raft_port = report->addresses.raft_port;
  if (!info.listen_host.empty()) {  // a witness may have none
    info.listen_host = report->addresses.listen_host;
    info.listen_port = report->addresses.listen_port;
  }
  return info;
}

void Node::RecordNewAddresses() {
  if (coordinated_term_ == 0) {
    return;
  }
  for (const auto& [id, member] : cluster_->members()) {
    if (const failover::MemberInfo info = ReportedInfo(member);
        info != member.info && State().FreshReport(id) != nullptr) {
      ereport(LOG, (errmsg("pgquorum: node %s has a new address", info.name.c_str())));
      Propose(failover::UpdateMember{id, info});
    }
  }
}

}  // namespace pgquorum::consensus
