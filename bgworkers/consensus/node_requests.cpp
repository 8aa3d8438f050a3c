// The verbs: from SQL (through shared memory) and from nodes that want to join (through the
// transport).
#include "pgcommon/pg.h"

#include <algorithm>
#include <memory>

#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/postgres/postgres_client.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/key_records.h"
#include "transport/pki.h"
#include "transport/token.h"

namespace pgquorum::consensus {

using failover::NodeId;
using failover::TimeNs;

namespace {

static_assert(transport::kJoinFeatureLevel == failover::kFeatureLevel);

constexpr int64_t kMaxTokenSeconds = 7 * 24 * 3600;
constexpr TimeNs kRepeatInterval = 50 * failover::kMs;

// How long a joining node's request is repeated: about as long as it waits for the answer.
constexpr TimeNs kJoinPatience = 10'000 * failover::kMs;

FunctionCall CallOf(const shared::RequestArguments& arguments) {
  return {arguments.user.view(), {arguments.values, arguments.values_size}};
}

Status UnknownFunction(const shared::RequestArguments& arguments) {
  return Status::Error("0A000", "function \"" + std::string(arguments.function.view()) +
                                    "\" is not supported by the pgquorum library on this node")
      .WithHint("Upgrade pgquorum on this node, or call the function on an upgraded node.");
}

void AnswerOutcome(shared::RequestSlot* slot, const Result<std::string>& outcome) {
  if (!outcome.ok()) {
    shmem::Answer(slot, outcome.status());
  } else if (outcome.value().size() >= sizeof(slot->answer.text)) {
    shmem::Answer(slot,
                  Status::Error("54000", "the command succeeded, but its result is too long"));
  } else {
    shmem::Answer(slot, Status::Ok(), outcome.value());
  }
}

bool HoldsAuthorityKey(const failover::Member& member) {
  return member.data() && member.info.voting;
}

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
  if (seconds <= 0 || seconds > kMaxTokenSeconds) {
    return Status::Error("22023", "a join token is valid for 1 second to 7 days");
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

void Node::TakeRequests() {
  while (shared::RequestSlot* slot = shmem::TakeRequest()) {
    if (!cluster_->created() && slot->arguments.verb != shared::Verb::kView) {
      shmem::Answer(slot, Status::Error("RX000", "this node does not know its cluster yet")
                              .WithHint("Wait until it has reached a majority of the members."));
      continue;
    }
    HandleRequest(slot);
  }
}

void Node::HandleRequest(shared::RequestSlot* slot) {
  switch (slot->arguments.verb) {
    case shared::Verb::kFailover:
      return RequestFailover(slot, failover::RequestKind::kSwitchover);
    case shared::Verb::kForceFailover:
      return RequestFailover(slot, failover::RequestKind::kForceFailover);
    case shared::Verb::kCreateJoinToken:
      return CreateJoinToken(slot);
    case shared::Verb::kCommand:
      return RunCommand(slot);
    case shared::Verb::kSetPriority:
      return SetPriority(slot);
    case shared::Verb::kView:
      return ServeView(slot);
    case shared::Verb::kSetSetting:
      return ChangeSetting(slot);
    case shared::Verb::kRestartNode:
      return RestartNode(slot);
    case shared::Verb::kNone:
      break;
  }
  shmem::Answer(slot, Status::Error("0A000", "this version of pgquorum does not know the request"));
}

void Node::RunCommand(shared::RequestSlot* slot) {
  CommandHandler* handler = RegisteredCommand::Find(slot->arguments.function.view());
  if (handler == nullptr) {
    return shmem::Answer(slot, UnknownFunction(slot->arguments));
  }
  const Result<CommandPlan> plan = handler(CallOf(slot->arguments), State());
  if (!plan.ok()) {
    return shmem::Answer(slot, plan.status());
  }
  const Waiting waiting{slot, failover::RequestId(), plan.value().completion};
  if (plan.value().entry) {
    ProposeFor(slot, *plan.value().entry,
               [this, waiting](const failover::ApplyResult&) { waiting_.push_back(waiting); });
  } else {
    waiting_.push_back(waiting);
  }
}

void Node::ServeView(shared::RequestSlot* slot) {
  RowProvider* provider = RegisteredView::Find(slot->arguments.function.view());
  if (provider == nullptr) {
    return shmem::Answer(slot, UnknownFunction(slot->arguments));
  }
  shared::RowWriter rows;
  if (cluster_->created()) {
    provider(CallOf(slot->arguments), State(), rows);
  }
  shmem::AnswerRows(slot, rows.bytes());
}

void Node::ProposeOnce(const failover::Command& command, std::function<bool()> wanted,
                       std::function<void(const Result<failover::ApplyResult>&)> done) {
  if (const Status supported = failover::CheckMembersSupport(command, *cluster_, peers_);
      !supported.ok()) {
    return done(supported);
  }
  session_.Submit(failover::Encode(command), std::move(wanted),
                  [this, done = std::move(done)](const Status& status, const std::string& result) {
                    if (!status.ok()) {
                      done(status);
                      return;
                    }
                    cluster_ = machine_.published();
                    Result<failover::ApplyResult> applied = DecodeApplyResult(result);
                    bool refused = applied.ok() && !applied.value().status.ok();
                    done(refused ? applied.value().status : std::move(applied));
                  });
}

void Node::ProposeFor(shared::RequestSlot* slot, const failover::Command& command,
                      std::function<void(const failover::ApplyResult&)> applied) {
  ProposeOnce(
      command, [slot] { return !shmem::IsAbandoned(slot); },
      [slot, applied = std::move(applied)](const Result<failover::ApplyResult>& outcome) {
        if (outcome.ok()) {
          applied(outcome.value());
        } else {
          shmem::Answer(slot, outcome.status());
        }
      });
}

void Node::ProposeAgain(TimeNs now) {
  if (now >= repeat_due_) {
    repeat_due_ = now + kRepeatInterval;
    session_.Repeat(static_cast<uint64_t>(now));
  }
}

void Node::RequestFailover(shared::RequestSlot* slot, failover::RequestKind kind) {
  const shared::RequestArguments& arguments = slot->arguments;
  failover::RequestFailover verb;
  verb.id = failover::RequestId(random_.Next());
  verb.kind = kind;
  verb.accept_loss = arguments.accept_loss != 0;
  verb.requested_by = std::string(arguments.user.view());
  verb.now_us = UnixMicroseconds();
  if (!arguments.node.empty()) {
    const failover::Member* target = cluster_->FindMember(arguments.node.view());
    if (target == nullptr) {
      shmem::Answer(slot, Status::Error("22023", "there is no member \"" +
                                                     std::string(arguments.node.view()) + "\"")
                              .WithHint("system.cluster_health lists the members."));
      return;
    }
    verb.target = target->id;
  }
  ProposeFor(slot, verb, [this, slot, id = verb.id](const failover::ApplyResult&) {
    waiting_.push_back({slot, id});
  });
}

void Node::CreateJoinToken(shared::RequestSlot* slot) {
  int64_t seconds = slot->arguments.number;
  const int64_t uses = CallOf(slot->arguments).Integer("uses").value_or(1);
  if (const Status valid = CheckTokenRequest(seconds, uses, *cluster_); !valid.ok()) {
    shmem::Answer(slot, valid);
    return;
  }
  Result<transport::JoinToken> token = transport::JoinToken::Create(
      options_.state_directory + "/" + identity::kPkiDirectory + "/ca.crt");
  if (!token.ok()) {
    shmem::Answer(slot, token.status());
    return;
  }
  for (const auto& [id, member] : cluster_->members()) {
    for (const std::string& key : failover::RecordedKeys(*cluster_, id)) {
      token.value().Trust(key);
    }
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
    ProposeOnce(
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

void Node::SetPriority(shared::RequestSlot* slot) {
  const failover::Member* member = cluster_->FindMember(slot->arguments.node.view());
  int64_t priority = slot->arguments.number;
  if (member != nullptr && !(member->data() && member->info.voting)) {
    const char* what = member->data() ? "an observer" : "a witness";
    shmem::Answer(slot, Status::Error("22023", "node \"" + member->info.name + "\" is " + what)
                            .WithDetail("It is never a primary."));
    return;
  }
  if (member == nullptr || priority < 0 || priority > 100) {
    shmem::Answer(
        slot, Status::Error("22023", member == nullptr ? "there is no such member"
                                                       : "a priority is a number from 0 to 100"));
    return;
  }
  failover::UpdateMember update{member->id, member->info};
  update.info.priority = static_cast<uint32_t>(priority);
  ProposeFor(slot, update,
             [slot](const failover::ApplyResult&) { shmem::Answer(slot, Status::Ok()); });
}

// Only the proposer refuses unknown names: the state machine may apply entries of a newer version.
void Node::ChangeSetting(shared::RequestSlot* slot) {
  failover::SetSetting set;
  set.key = failover::Settings::CanonicalName(slot->arguments.node.view());
  set.value = std::string(slot->arguments.text.view());
  if (!failover::Settings::IsKnown(set.key)) {
    shmem::Answer(slot,
                  Status::Error("42704", "unrecognized configuration parameter \"" + set.key + "\"")
                      .WithHint("system.cluster_settings lists the cluster's settings."));
    return;
  }
  // A node of an older version stores any value of a setting that it does not know, so an invalid
  // one must not reach the Raft log.
  const Status valid =
      set.value.empty() ? Status::Ok() : failover::Settings::Validate(set.key, set.value);
  if (!valid.ok()) {
    shmem::Answer(slot, valid);
    return;
  }
  ereport(LOG, (errmsg("pgquorum: \"%s\" sets %s to %s", slot->arguments.user.data, set.key.c_str(),
                       set.value.empty() ? "its default" : set.value.c_str())));
  ProposeFor(slot, set,
             [slot](const failover::ApplyResult&) { shmem::Answer(slot, Status::Ok()); });
}

// Requests that end with the cluster's state, not with their first entry.
void Node::AnswerFinished() {
  std::erase_if(waiting_, [this](const Waiting& waiting) {
    if (shmem::IsAbandoned(waiting.slot)) {
      shmem::Answer(waiting.slot, Status::Ok());  // frees the slot
      return true;
    }
    return AnswerIfFinished(waiting);
  });
}

bool Node::AnswerIfFinished(const Waiting& waiting) {
  if (waiting.restarting) {
    const auto peer = peers_.find(waiting.restarting);
    const bool back =
        peer != peers_.end() && peer->second.report && peer->second.report->boot != waiting.boot;
    if (back) {
      shmem::Answer(waiting.slot, Status::Ok());
    }
    return back;
  }
  if (waiting.completion) {
    const Outcome outcome = waiting.completion(State());
    if (outcome) {
      AnswerOutcome(waiting.slot, *outcome);
    }
    return outcome.has_value();
  }
  const failover::FailoverRequest* request = cluster_->FindRequest(waiting.request);
  if (request != nullptr && request->outcome == failover::RequestOutcome::kPending) {
    // The revoke of a switchover is the last that a session on the old primary can learn.
    const bool last_word = request->verb.kind == failover::RequestKind::kSwitchover &&
                           request->epoch && server_.facts().pg == failover::PgState::kPrimary &&
                           request->verb.target != self_;
    if (last_word) {
      const int32_t backend = waiting.slot->backend_procno.load();
      shmem::Answer(waiting.slot, Status::Ok(), cluster_->NameOf(request->verb.target));
      AwaitResultDelivered(backend);
    }
    return last_word;
  }
  if (request != nullptr && request->outcome == failover::RequestOutcome::kDone) {
    shmem::Answer(waiting.slot, Status::Ok(), cluster_->NameOf(cluster_->appointment().node));
  } else {
    shmem::Answer(waiting.slot, Status::Error("RX100", "the failover was not carried out")
                                    .WithDetail(request == nullptr ? "" : request->detail));
  }
  return true;
}

// A node with a token asks to become a member. Runs on any member: the proposal finds the
// leader, and the answer is signed with the cluster's key, which every voting data member holds. A
// witness or an observer sends to one that does.
void Node::OnJoin(transport::JoinRequest request, transport::JoinAnswer answer) {
  const failover::Member* self = cluster_->FindMember(self_);
  if (options_.identity.witness || (self != nullptr && !HoldsAuthorityKey(*self))) {
    return SendJoinerOn(answer);
  }
  if (request.feature_level < failover::RequiredFeatureLevel(*cluster_)) {
    return answer(Status::Error("0A000", "the joining node's version cannot join this cluster")
                      .WithHint("Install the version of pgquorum that the cluster runs."));
  }
  failover::AddMember add;
  add.token_hash = UnusedTokenHash(*cluster_, request.secret);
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
  ProposeOnce(
      add, [until] { return static_cast<TimeNs>(shmem::BootTimeNs()) < until; },
      [this, request, answer,
       tried = add.token_hash](const Result<failover::ApplyResult>& applied) {
        // Another node may have taken this use of the token first.
        const std::string next = UnusedTokenHash(*cluster_, request.secret);
        if (applied.status().sqlstate() == "42501" && next != tried &&
            cluster_->tokens().contains(next)) {
          return OnJoin(request, answer);
        }
        AnswerJoin(request, answer, applied);
      });
}

void Node::SendJoinerOn(const transport::JoinAnswer& answer) {
  const failover::Member* best = nullptr;
  for (const auto& [id, member] : cluster_->members()) {
    auto peer = peers_.find(id);
    bool connected = peer != peers_.end() && peer->second.connected;
    if (HoldsAuthorityKey(member) && connected &&
        (best == nullptr || id == cluster_->appointment().node)) {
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

void Node::AnswerJoin(const transport::JoinRequest& request, const transport::JoinAnswer& answer,
                      const Result<failover::ApplyResult>& applied) {
  if (!applied.ok()) {
    answer(applied.status());
    return;
  }
  transport::JoinResponse response;
  response.cluster_name = cluster_->name();
  response.cluster_id = cluster_->cluster_id();
  response.raft_node_id = applied.value().node.value();
  response.system_identifier = cluster_->system_identifier();
  response.primary_node_id = cluster_->appointment().node.value();
  for (const auto& [id, member] : cluster_->members()) {
    response.members.push_back({id.value(), member.info.name, member.info.listen_host,
                                member.info.listen_port, member.info.raft_host,
                                member.info.raft_port});
  }
  transport::JoinRequest certified = request;
  if (!HasKeyRecords(*cluster_)) {
    certified.listen_host.clear();  // the command line of 0.1.0 refuses a second DNS name
  }
  Result<transport::SignedNode> signed_node =
      transport::SignJoiner(PkiDirectory(), certified, cluster_->cluster_id());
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

}  // namespace pgquorum::consensus
