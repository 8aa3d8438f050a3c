#include "pgcommon/pg.h"

#include "base/storage/checked_file.h"
#include "base/storage/files.h"
#include "bgworkers/consensus/node/coordinator_driver.h"
#include "cluster/failover/failover_lag.h"
#include "bgworkers/consensus/node/peer_links.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/partner_status.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::consensus {

using failover::TimeNs;

failover::RaftView CoordinatorDriver::ViewRaft() const {
  const std::shared_ptr<const raft::HostStatus> published = node_.raft_status();
  const raft::HostStatus& raft = *published;
  failover::RaftView view = node_.machine().View(raft.role == raft::Role::kLeader, raft.term);
  view.leader_since = leader_since_;
  view.last_index = raft.last.value();
  for (const raft::PeerStatus& peer : raft.peers) {
    view.match[FromRaft(peer.node)] = peer.match.value();
  }
  return view;
}

void CoordinatorDriver::StepCoordinator(TimeNs now) {
  const std::shared_ptr<const raft::HostStatus> published = node_.raft_status();
  const raft::HostStatus& raft = *published;
  if (raft.role != raft::Role::kLeader) {
    if (coordinated_term_ != 0) {
      coordinator_.Reset();
      coordinated_term_ = 0;
      waiting_for_.clear();
    }
    coordinator_due_ = failover::kNever;
    return;
  }
  if (coordinated_term_ != raft.term.value()) {
    coordinator_.Reset();
    coordinated_term_ = raft.term.value();
    leader_since_ = now;
  }
  Bootstrap();
  if (!node_.cluster().created()) {
    return;
  }
  failover::RaftView view = ViewRaft();
  failover::CoordinatorOutput out =
      coordinator_.Step({node_.cluster(), node_.peers(), view, now, UnixMicroseconds()});
  for (const failover::Command& command : out.proposals) {
    ereport(failover::IsProgressRecord(command) ? DEBUG1 : LOG,
            (errmsg("pgquorum: proposing %s", failover::ToString(command).c_str())));
    Propose(command);
  }
  for (const failover::RaftChange& change : out.raft_changes) {
    ChangeRaft(change);
  }
  if (out.waiting_for != waiting_for_ && !out.waiting_for.empty()) {
    ereport(LOG, (errmsg("pgquorum: coordinator: %s", out.waiting_for.c_str())));
  }
  waiting_for_ = out.waiting_for;
  coordinator_due_ = out.wake_at;
  if (out.hand_over) {
    // A refused transfer only means that the election after the stop is an ordinary one.
    node_.raft_host().TransferLeadership(ToRaft(out.hand_over), [](const Status&) {});
  }
}

// The first entry of a new cluster, by its first member.
void CoordinatorDriver::Bootstrap() {
  if (node_.cluster().created() || bootstrap_proposed_ ||
      !node_.identity().join_addresses.empty() || !ViewRaft().caught_up ||
      !server_.facts().history.timeline) {
    return;
  }
  const identity::NodeIdentity& me = node_.identity();
  failover::CreateCluster create;
  create.name = me.cluster_name;
  create.cluster_id = me.cluster_id;
  create.system_identifier = me.system_identifier;
  create.generation = node_.NextRandom();
  create.first.name = me.node_name;
  create.first.listen_host = me.listen.host;
  create.first.listen_port = me.listen.port;
  create.first.raft_host = me.raft.host;
  create.first.raft_port = me.raft.port;
  create.timeline = server_.facts().history.timeline;
  bootstrap_proposed_ = true;
  const std::string pairing = node_.options().state_directory + "/" + identity::kPairingFile;
  if (!me.founds_standby_cluster && !identity::FileExists(pairing)) {
    return Propose(create);
  }
  const Result<std::string> bytes = identity::ReadCheckedFile(pairing);
  const auto source = bytes.ok() ? failover::DecodePartnerStatus(bytes.value()) : bytes.status();
  if (!source.ok() || !source.value().cluster) {
    node_.Fail(
        Status::Error("XX001", "could not read \"" + pairing + "\"")
            .WithDetail(source.status().message())
            .WithHint("Remove this node's directories, and create the standby cluster again."));
    return;
  }
  Propose(failover::CreateStandbyCluster{create, *source.value().cluster});
}

void CoordinatorDriver::Propose(const failover::Command& command) {
  std::string text = failover::ToString(command);
  node_.raft_host().Propose(failover::Encode(command), [this, text](const Status& status,
                                                                    raft::Index,
                                                                    const std::string& result) {
    node_.inbox().Post(Inbox::Kind::kAnswer, [this, text, status, result] {
      Status outcome = status;
      if (outcome.ok()) {
        Result<failover::ApplyResult> applied = DecodeApplyResult(result);
        outcome = applied.ok() ? applied.value().status : applied.status();
      }
      if (!outcome.ok()) {
        ereport(LOG,
                (errmsg("pgquorum: %s was refused: %s", text.c_str(), outcome.ToString().c_str())));
        bootstrap_proposed_ = node_.cluster().created();
      }
    });
  });
}

void CoordinatorDriver::ChangeRaft(const failover::RaftChange& change) {
  node_.raft_host().ProposeConfig(
      {ToRaft(change, node_.cluster())}, "",
      [this](const Status& status, raft::Index, const std::string&) {
        node_.inbox().Post(Inbox::Kind::kAnswer, [status] {
          if (!status.ok()) {
            ereport(LOG, (errmsg("pgquorum: membership change: %s", status.ToString().c_str())));
          }
        });
      });
}

void CoordinatorDriver::RecordNewAddresses() {
  if (coordinated_term_ == 0) {
    return;
  }
  for (const auto& [id, member] : node_.cluster().members()) {
    if (const failover::MemberInfo info = ReportedInfo(node_.State(), member);
        info != member.info && node_.State().FreshReport(id) != nullptr) {
      ereport(LOG, (errmsg("pgquorum: node %s has a new address", info.name.c_str())));
      Propose(failover::UpdateMember{id, info});
    }
  }
}

}  // namespace pgquorum::consensus
