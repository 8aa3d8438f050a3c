#include "pgcommon/pg.h"

#include <string>
#include <vector>

#include "bgworkers/consensus/node/lease_keeper.h"

namespace pgquorum::consensus {

using failover::NodeId;
using failover::TimeNs;

void LeaseKeeper::RunLease(TimeNs now) {
  if (!lease_.wanted()) {
    return;
  }
  failover::Voters voters = node_.machine().voters();
  std::optional<failover::LeaseRequest> request =
      lease_.Poll(node_.cluster().settings(), voters, now);
  if (!request) {
    return;
  }
  std::string payload = std::string(1, kLeaseRequest) + failover::Encode(*request);
  std::vector<NodeId> asked = voters.current;
  asked.insert(asked.end(), voters.outgoing.begin(), voters.outgoing.end());
  for (NodeId voter : asked) {
    if (voter == node_.self()) {
      lease_.OnGrant(failover::Grant(node_.self(), *request, node_.machine().revoked(), voters),
                     now);
    } else {
      node_.peer_transport().Send(voter.value(), transport::Channel::kLease, payload);
    }
  }
}

void LeaseKeeper::OnRequest(NodeId from, std::string_view body) {
  Result<failover::LeaseRequest> request = failover::DecodeLeaseRequest(body);
  if (request.ok() && request.value().node == from) {
    failover::LeaseGrant grant = failover::Grant(
        node_.self(), request.value(), node_.machine().revoked(), node_.machine().voters());
    node_.peer_transport().Send(from.value(), transport::Channel::kLease,
                                std::string(1, kLeaseGrant) + failover::Encode(grant));
  }
}

void LeaseKeeper::OnGrant(NodeId from, std::string_view body, TimeNs now) {
  Result<failover::LeaseGrant> grant = failover::DecodeLeaseGrant(body);
  if (grant.ok() && grant.value().from == from) {
    lease_.OnGrant(grant.value(), now);
  }
}

TimeNs LeaseKeeper::UpdateDeadline() {
  TimeNs deadline =
      lease_.wanted() ? lease_.Deadline(node_.cluster().settings(), node_.machine().voters()) : 0;
  if (deadline > lease_deadline_) {
    ++lease_renewals_;
  } else if (lease_deadline_ > 0 && deadline == 0) {
    ++lease_lapses_;
  }
  lease_deadline_ = deadline;
  return deadline;
}

}  // namespace pgquorum::consensus
