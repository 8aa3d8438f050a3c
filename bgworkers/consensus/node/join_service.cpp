#include "pgcommon/pg.h"

#include <algorithm>
#include <memory>

#include "base/storage/files.h"
#include "bgworkers/consensus/authority_key.h"
#include "bgworkers/consensus/join_token.h"
#include "bgworkers/consensus/node/join_service.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/key_records.h"
#include "cluster/failover/node_role.h"
#include "cluster/failover/topology.h"
#include "transport/pki.h"
#include "transport/public_key.h"
#include "transport/token.h"

namespace pgquorum::consensus {

using failover::TimeNs;

namespace {

static_assert(transport::kJoinFeatureLevel == failover::kFeatureLevel);

// How long a joining node's request is repeated: about as long as it waits for the answer.
constexpr TimeNs kJoinPatience = 10'000 * failover::kMs;

// That of the first use if none is known: this node may not have applied the token yet.
std::string UnusedTokenHash(const failover::ClusterState& cluster, const std::string& secret) {
  for (int use = 0; use < transport::kMaxTokenUses; ++use) {
    if (std::string hash = transport::HashOfUse(secret, use); cluster.tokens().contains(hash)) {
      return hash;
    }
  }
  return transport::HashOfUse(secret, 0);
}

Status CheckTokenRequest(int64_t seconds, int64_t uses, const failover::ClusterState& cluster) {
  if (Status valid = CheckTokenLifetime(seconds); !valid.ok()) {
    return valid;
  }
  if (uses < 1 || uses > transport::kMaxTokenUses) {
    return Status::Error(
        "22023", "a join token admits 1 to " + std::to_string(transport::kMaxTokenUses) + " nodes");
  }
  const auto valid = std::count_if(
      cluster.tokens().begin(), cluster.tokens().end(),
      [now = UnixMicroseconds()](const auto& token) { return token.second.expires_us >= now; });
  if (static_cast<std::size_t>(valid + uses) > failover::ClusterState::kMaxTokens) {
    return Status::Error("53400", "too many join tokens are outstanding")
        .WithHint("Use an existing token, or wait until one expires.");
  }
  return Status::Ok();
}

}  // namespace

void JoinService::CreateJoinToken(shared::RequestSlot* slot) {
  int64_t seconds = slot->arguments.number;
  const int64_t uses = CallOf(slot->arguments).Integer("uses").value_or(1);
  if (const Status valid = CheckTokenRequest(seconds, uses, node_.cluster()); !valid.ok()) {
    shmem::Answer(slot, valid);
    return;
  }
  const Result<transport::JoinToken> token = NewJoinToken(node_.cluster());
  if (!token.ok()) {
    shmem::Answer(slot, token.status());
    return;
  }
  failover::IssueToken issue;
  issue.now_us = UnixMicroseconds();
  issue.expires_us = issue.now_us + seconds * 1'000'000;
  // The slot is answered once, after the last entry.
  struct Progress {
    int64_t pending;
    Status status;
  };
  const auto progress = std::make_shared<Progress>(Progress{uses, Status::Ok()});
  for (int use = 0; use < uses; ++use) {
    issue.token_hash = transport::HashOfUse(token.value().secret, use);
    proposer_.ProposeOnce(
        issue, [slot] { return !shmem::IsAbandoned(slot); },
        [slot, progress, text = token.value().Format()](const Result<failover::ApplyResult>& done) {
          if (!done.ok()) {
            progress->status = done.status();
          }
          if (--progress->pending == 0) {
            shmem::Answer(slot, progress->status, progress->status.ok() ? text : "");
          }
        });
  }
}

// A node with a token asks to become a member. Runs on any member: the proposal finds the
// leader, and the answer is signed with the cluster's key, which every voting data member holds. A
// witness or an observer sends to one that does.
void JoinService::OnJoin(const transport::JoinRequest& request,
                         const transport::JoinAnswer& answer) {
  const failover::Member* self = node_.cluster().FindMember(node_.self());
  if ((self != nullptr && RoleOf(self->info) != failover::NodeRole::kFollower) ||
      !identity::FileExists(node_.PkiDirectory() + "/" + transport::kCaKeyFile)) {
    return SendJoinerOn(answer);
  }
  if (request.feature_level < failover::RequiredFeatureLevel(node_.cluster())) {
    return answer(Status::Error("0A000", "the joining node's version cannot join this cluster")
                      .WithHint("Install the version of pgquorum that the cluster runs."));
  }
  if (request.postgres_version != 0 && request.postgres_version != PG_MAJORVERSION_NUM) {
    return answer(
        Status::Error("0A000", "node \"" + request.node_name + "\" runs PostgreSQL " +
                                   std::to_string(request.postgres_version) +
                                   ", and the cluster PostgreSQL " PG_MAJORVERSION)
            .WithDetail("All members need the same major version. The token has not been used.")
            .WithHint("Give the directory of that version's programs with --bindir."));
  }
  if (Status room = CheckMemberLimit(node_.cluster().members().size()); !room.ok()) {
    return answer(room);
  }
  failover::AddMember add;
  add.token_hash = UnusedTokenHash(node_.cluster(), request.secret);
  add.system_identifier = request.system_identifier;
  add.info.name = request.node_name;
  add.info.listen_host = request.listen_host;
  add.info.listen_port = request.listen_port;
  add.info.raft_host = request.raft_host;
  add.info.raft_port = request.raft_port;
  if (request.witness) {
    add.info.kind = failover::MemberKind::kWitness;
    add.info.priority = 0;
  } else if (request.observer) {
    add.info.voting = false;
    add.info.priority = 0;
  }
  add.now_us = UnixMicroseconds();
  TimeNs until = static_cast<TimeNs>(shmem::BootTimeNs()) + kJoinPatience;
  proposer_.ProposeOnce(
      add, [until] { return static_cast<TimeNs>(shmem::BootTimeNs()) < until; },
      [this, request, answer,
       tried = add.token_hash](const Result<failover::ApplyResult>& applied) {
        // Another node may have taken this use of the token first.
        const std::string next = UnusedTokenHash(node_.cluster(), request.secret);
        if (applied.status().sqlstate() == "42501" && next != tried &&
            node_.cluster().tokens().contains(next)) {
          return OnJoin(request, answer);
        }
        AnswerJoin(request, answer, applied);
      });
}

void JoinService::SendJoinerOn(const transport::JoinAnswer& answer) {
  // Release 0.1.0 does not report whether it has the key.
  const auto rank = [state = node_.State()](const failover::Member& member) {
    return std::pair(HoldsAuthorityKey(state, member),
                     member.id == state.cluster.appointment().node);
  };
  const failover::Member* best = nullptr;
  for (const auto& [id, member] : node_.cluster().members()) {
    auto peer = node_.peers().find(id);
    bool connected = id != node_.self() && peer != node_.peers().end() && peer->second.connected;
    if (RoleOf(member.info) == failover::NodeRole::kFollower && connected &&
        (best == nullptr || rank(member) > rank(*best))) {
      best = &member;
    }
  }
  if (best == nullptr) {
    answer(Status::Error("55000", "this node admits nobody, and reaches no voting data node now")
               .WithHint("Give the address of another member."));
    return;
  }
  transport::JoinResponse there;
  there.leader_raft_host = best->info.raft_host;
  there.leader_raft_port = best->info.raft_port;
  answer(std::move(there));
}

void JoinService::AnswerJoin(const transport::JoinRequest& request,
                             const transport::JoinAnswer& answer,
                             const Result<failover::ApplyResult>& applied) {
  if (!applied.ok()) {
    answer(applied.status());
    return;
  }
  transport::JoinResponse response;
  response.cluster_name = node_.cluster().name();
  response.cluster_id = node_.cluster().cluster_id();
  response.raft_node_id = applied.value().node.value();
  response.system_identifier = node_.cluster().system_identifier();
  // The joining node copies the data of whomever this names. An adopted standby copies nothing.
  const failover::NodeId source =
      request.system_identifier == 0
          ? CloneSource(node_.cluster(), node_.peers(), node_.State().Now())
          : failover::NodeId();
  const failover::NodeId fallback =
      node_.cluster().IsPrimaryCluster() ? node_.cluster().appointment().node : node_.self();
  response.primary_node_id = (source ? source : fallback).value();
  for (const auto& [id, member] : node_.cluster().members()) {
    response.members.push_back({id.value(), member.info.name, member.info.listen_host,
                                member.info.listen_port, member.info.raft_host,
                                member.info.raft_port});
  }
  transport::JoinRequest certified = request;
  if (!HasKeyRecords(node_.cluster())) {
    certified.listen_host.clear();  // the command line of 0.1.0 refuses a second DNS name
  }
  Result<transport::SignedNode> signed_node =
      transport::SignJoiner(node_.PkiDirectory(), certified, node_.cluster().cluster_id());
  if (!signed_node.ok()) {
    answer(signed_node.status());
    return;
  }
  response.ca_certificate = signed_node.value().ca_certificate;
  if (!request.witness && !request.observer) {
    response.ca_key = signed_node.value().ca_key;
  }
  response.node_certificate = signed_node.value().node_certificate;
  const TimeNs until = static_cast<TimeNs>(shmem::BootTimeNs()) + kJoinPatience;
  RecordJoinerKey(std::move(response), answer,
                  [until] { return static_cast<TimeNs>(shmem::BootTimeNs()) < until; });
}

// A cluster that has recorded no keys yet learns this one with the others.
void JoinService::RecordJoinerKey(transport::JoinResponse response,
                                  const transport::JoinAnswer& answer,
                                  std::function<bool()> wanted) {
  if (!HasKeyRecords(node_.cluster())) {
    return answer(std::move(response));
  }
  const Result<std::string> key = transport::PublicKeyOf(response.node_certificate);
  if (!key.ok()) {
    return answer(key.status());
  }
  const failover::NodeId joiner(response.raft_node_id);
  proposer_.ProposeOnce(
      failover::RecordKeys(node_.cluster(), joiner, {key.value()}), std::move(wanted),
      [this, response = std::move(response),
       answer](const Result<failover::ApplyResult>& applied) mutable {
        if (!applied.ok()) {
          return answer(applied.status().WithHint(
              "The cluster has admitted the node already: remove it before the next try."));
        }
        keys_.FollowKeys();
        response.member_keys = keys_.SignedList();
        answer(std::move(response));
      });
}

}  // namespace pgquorum::consensus
