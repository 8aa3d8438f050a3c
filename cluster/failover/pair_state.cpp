// How the cluster state applies the commands of a pair.
#include "cluster/failover/pair_state.h"

#include <algorithm>
#include <array>

#include "cluster/failover/bug.h"
#include "cluster/failover/state_helpers.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kPairChanged[] = "the state of the pair changed since";

ApplyResult Failed(Status status) {
  return {std::move(status), NodeId(), Timeline()};
}

}  // namespace

const char* ToString(PairRole role) {
  constexpr std::array kNames = {"primary", "demoted", "standby", "deposed"};
  return kNames[static_cast<std::size_t>(role)];
}

const PartnerNode* ClusterState::FindPartnerNode(NodeId node) const {
  const auto found = partner_.nodes.find(node);
  return found == partner_.nodes.end() ? nullptr : &found->second;
}

const FailoverRequest* ClusterState::PendingHandover() const {
  const FailoverRequest* request = PendingRequest();
  return request != nullptr && request->verb.target == kPartner ? request : nullptr;
}

// Its names and addresses end up in file names, slot names and connection strings.
Status ClusterState::CheckPartner(const Partner& partner) const {
  if (partner.name == name_ || partner.cluster_id == cluster_id_) {
    return Status::Error("42710", "both clusters are named \"" + name_ + "\"")
        .WithHint("Give the standby cluster another name.");
  }
  const auto valid = [&](const auto& entry) {
    const Addresses& at = entry.second.addresses;
    const MemberInfo info{.name = entry.second.name,
                          .listen_host = at.listen_host,
                          .listen_port = at.listen_port,
                          .raft_host = at.raft_host,
                          .raft_port = at.raft_port,
                          .kind = entry.second.data ? MemberKind::kData : MemberKind::kWitness};
    return entry.first > kPartner && ClusterState().CheckInfo(info, NodeId()).ok();
  };
  if (partner.cluster_id == 0 || !ValidName(partner.name) || partner.nodes.empty() ||
      partner.nodes.size() > kMaxNodes || !std::ranges::all_of(partner.nodes, valid)) {
    return Status::Error("22023", "invalid description of the other cluster");
  }
  return Status::Ok();
}

ApplyResult ClusterState::Do(const CreateStandbyCluster& c) {
  const Status valid = CheckPartner(c.partner);
  ApplyResult result = valid.ok() ? Do(c.cluster) : Failed(valid);
  if (result.status.ok()) {
    partner_ = c.partner;
    pair_.role = PairRole::kStandby;
    pair_.term = 1;
    pair_.site = 1;
    appointment_.node = rules_.back().primary = kPartner;
    rules_.back().voters = {kPartner};
  }
  return result;
}

ApplyResult ClusterState::Do(const SetPartner& c) {
  const bool detaches = c.partner == Partner();
  const auto token = tokens_.find(c.token_hash);
  if (!c.token_hash.empty() && (token == tokens_.end() || token->second.expires_us < c.now_us)) {
    return Failed(Status::Error("42501", "the token is not valid for a standby cluster")
                      .WithHint("Get a new one with: pgquorum dr token"));
  }
  if (Status valid = detaches ? Status::Ok() : CheckPartner(c.partner); !valid.ok()) {
    return Failed(valid);
  }
  if (!detaches && token == tokens_.end()) {
    if (c.partner.cluster_id != partner_.cluster_id) {
      return Refused(kPairChanged);
    }
    partner_ = c.partner;
    return {};
  }
  if (!IsPrimaryCluster() || pair_.switching || pair_.position) {
    return Refused(IsPrimaryCluster() ? "the primary role is moving" : kNotPrimaryCluster);
  }
  // A partner that never answered is what a failed set-up has left.
  if (!detaches && pair_.term != 0) {
    return Refused("the cluster is paired with " + partner_.name + " already");
  }
  tokens_.erase(c.token_hash);
  partner_ = c.partner;
  const PairState before = std::exchange(pair_, {});
  pair_.version = before.version + 1;
  pair_.attempt = before.attempt;
  return {};
}

Status ClusterState::CheckRoleChange(const ChangePair& c) const {
  if (IsPrimaryCluster() && !recruiting_) {
    return Refused("the primary must be revoked first").status;
  }
  if (c.next.role == PairRole::kDemoted && PendingHandover() == nullptr) {
    return Refused("no handover is under way").status;
  }
  const auto has_data = [this](NodeId node) {
    return FindMember(node) != nullptr && FindMember(node)->data();
  };
  if (c.next.role == PairRole::kPrimary && IsPartnerNode(rule().primary) &&
      (c.holders.empty() || !Sorted(c.holders) || !std::ranges::all_of(c.holders, has_data))) {
    return Refused("a promotion needs members that hold the WAL").status;
  }
  return Status::Ok();
}

ApplyResult ClusterState::Do(const ChangePair& c) {
  if (!paired() || c.next.version != pair_.version || c.epoch != highest_epoch() ||
      c.next.term < pair_.term || c.next.site != pair_.site) {
    return Refused(kPairChanged);
  }
  const bool new_role = c.next.role != pair_.role;
  if (Status allowed = new_role ? CheckRoleChange(c) : Status::Ok(); !allowed.ok()) {
    return Failed(allowed);
  }
  const bool handover_ends = !c.next.switching || c.next.attempt != pair_.attempt;
  if (const FailoverRequest* request = new_role ? PendingRequest() : PendingHandover();
      request != nullptr && (new_role || handover_ends)) {
    CloseRequest(request->verb.id, handover_ends ? RequestOutcome::kFailed : RequestOutcome::kDone,
                 new_role ? kNotPrimaryCluster : c.next.failure);
  }
  pair_ = c.next;
  ++pair_.version;
  if (!new_role || !IsPrimaryCluster() || !IsPartnerNode(rule().primary)) {
    return {};
  }
  if (c.received) {
    NoteAssigned(c.received);
  }
  Rule& followed = rules_.back();
  followed.voters = c.holders;
  followed.voters.push_back(followed.primary);
  followed.n = static_cast<uint32_t>(c.holders.size());
  return Do(Revoke{c.epoch, pair_.forced ? Reason::kForced : Reason::kSwitchover, RequestId(),
                   c.outage_began_us, c.now_us});
}

ApplyResult ClusterState::Do(const BeginHandover& c) {
  if (c.pair_version != pair_.version || !pair_.switching) {
    return Refused(kPairChanged);
  }
  ApplyResult result = Do(RequestFailover{HandoverId(pair_), RequestKind::kSwitchover, NodeId(),
                                          false, partner_.name, c.now_us});
  if (result.status.ok()) {
    requests_.back().verb.target = kPartner;
    requests_.back().draining = true;
  }
  return result;
}

ApplyResult ClusterState::Do(const FollowPartner& c) {
  if (c.pair_version != pair_.version || pair_.role != PairRole::kStandby ||
      FindPartnerNode(c.node) == nullptr || c.timelines.empty()) {
    return Refused(kPairChanged);
  }
  ++pair_.version;
  // What this cluster began and gave up counts no more, whatever its id.
  if (!PGQUORUM_FAILOVER_BUG(kAbandonedTimelineCounts)) {
    timeline_base_ = Timeline();
    timelines_.clear();
  }
  for (Timeline timeline : c.timelines) {
    NoteAssigned(timeline);
  }
  Rule followed;
  followed.epoch = highest_epoch();
  followed.primary = c.node;
  followed.voters = {c.node};
  rules_ = {followed};
  appointment_ = {followed.epoch, c.node, c.boot, c.timelines.back(), Position(), false, true};
  recruiting_.reset();
  if (!history_.empty() && history_.back().outcome == RequestOutcome::kPending) {
    HistoryEntry& entry = history_.back();
    entry.to = c.node;
    entry.timeline = appointment_.timeline;
    entry.appointed_us = entry.finished_us = c.now_us;
    entry.outcome = RequestOutcome::kDone;
  }
  return {};
}

}  // namespace pgquorum::failover
