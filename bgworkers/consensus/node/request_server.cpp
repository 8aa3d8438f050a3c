#include "pgcommon/pg.h"

#include "bgworkers/consensus/audit.h"
#include "bgworkers/consensus/node/request_server.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_client.h"
#include "bgworkers/consensus/restart_order.h"
#include "bgworkers/consensus/shard_backups.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/feature_level.h"

namespace pgquorum::consensus {

namespace {

constexpr int kAnswerTimeoutMs = 2000;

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

}  // namespace

void RequestServer::TakeRequests() {
  while (shared::RequestSlot* slot = shmem::TakeRequest()) {
    if (!node_.cluster().created() && slot->arguments.verb != shared::Verb::kView) {
      shmem::Answer(slot, Status::Error("RX000", "this node does not know its cluster yet")
                              .WithHint("Wait until it has reached a majority of the members."));
      continue;
    }
    HandleRequest(slot);
  }
}

void RequestServer::HandleRequest(shared::RequestSlot* slot) {
  switch (slot->arguments.verb) {
    case shared::Verb::kFailover:
      return RequestFailover(slot, failover::RequestKind::kSwitchover);
    case shared::Verb::kForceFailover:
      return RequestFailover(slot, failover::RequestKind::kForceFailover);
    case shared::Verb::kCreateJoinToken:
      return joins_.CreateJoinToken(slot);
    case shared::Verb::kCommand:
      return RunCommand(slot);
    case shared::Verb::kSetPriority:
      return SetPriority(slot);
    case shared::Verb::kView:
      return ServeView(slot);
    case shared::Verb::kRestartNode:
      return RestartNode(slot);
    case shared::Verb::kNone:
      break;
  }
  shmem::Answer(slot, Status::Error("0A000", "this version of pgquorum does not know the request"));
}

void RequestServer::RunCommand(shared::RequestSlot* slot) {
  CommandHandler* handler = RegisteredCommand::Find(slot->arguments.function.view());
  if (handler == nullptr) {
    return shmem::Answer(slot, UnknownFunction(slot->arguments));
  }
  const FunctionCall call = CallOf(slot->arguments);
  const Result<CommandPlan> planned = handler(call, node_.State());
  if (!planned.ok()) {
    return shmem::Answer(slot, planned.status());
  }
  const CommandPlan& plan = planned.value();
  if (call.Bool("dry_run").value_or(false)) {
    const Status possible = plan.entry ? Rehearse(*plan.entry) : Status::Ok();
    return AnswerOutcome(slot, possible.ok() ? Result<std::string>(plan.summary) : possible);
  }
  Waiting waiting{slot, failover::RequestId(), plan.completion};
  waiting.ends_session = plan.ends_session;
  if (plan.entry) {
    ProposeFor(
        slot, *plan.entry,
        [this, waiting](const failover::ApplyResult&) { waiting_.push_back(waiting); },
        plan.change);
  } else {
    Audit(slot, plan.change);
    waiting_.push_back(waiting);
  }
}

Status RequestServer::Rehearse(const failover::Command& command) const {
  const Status supported = failover::CheckMembersSupport(command, node_.cluster(), node_.peers());
  failover::ClusterState copy = node_.cluster();
  return supported.ok() ? copy.Apply(copy.applied_index() + 1, command).status : supported;
}

void RequestServer::ServeView(shared::RequestSlot* slot) {
  RowProvider* provider = RegisteredView::Find(slot->arguments.function.view());
  if (provider == nullptr) {
    return shmem::Answer(slot, UnknownFunction(slot->arguments));
  }
  shared::RowWriter rows;
  if (node_.cluster().created()) {
    provider(CallOf(slot->arguments), node_.State(), rows);
  }
  shmem::AnswerRows(slot, rows.bytes());
}

void RequestServer::ProposeFor(shared::RequestSlot* slot, const failover::Command& command,
                               std::function<void(const failover::ApplyResult&)> applied,
                               const failover::Change& change) {
  LogRequest(slot->arguments);
  proposer_.ProposeOnce(
      IsScheduledPointWrite(command, node_.cluster())
          ? command
          : proposer_.WithAudit(AuditEventOf(slot->arguments, change), command),
      [slot] { return !shmem::IsAbandoned(slot); },
      [slot, applied = std::move(applied)](const Result<failover::ApplyResult>& outcome) {
        if (outcome.ok()) {
          applied(outcome.value());
        } else {
          shmem::Answer(slot, outcome.status());
        }
      });
}

void RequestServer::Audit(const shared::RequestSlot* slot, const failover::Change& change) {
  LogRequest(slot->arguments);
  proposer_.Propose(proposer_.WithAudit(AuditEventOf(slot->arguments, change), std::nullopt),
                    [](const Status&) {});
}

void RequestServer::SetPriority(shared::RequestSlot* slot) {
  const failover::Member* member = node_.cluster().FindMember(slot->arguments.node.view());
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

void RequestServer::RequestFailover(shared::RequestSlot* slot, failover::RequestKind kind) {
  const shared::RequestArguments& arguments = slot->arguments;
  failover::RequestFailover verb;
  verb.id = failover::RequestId(node_.NextRandom());
  verb.kind = kind;
  verb.accept_loss = arguments.accept_loss != 0;
  verb.requested_by = std::string(arguments.user.view());
  verb.now_us = UnixMicroseconds();
  if (!arguments.node.empty()) {
    const failover::Member* target = node_.cluster().FindMember(arguments.node.view());
    if (target == nullptr) {
      shmem::Answer(slot, Status::Error("22023", "there is no member \"" +
                                                     std::string(arguments.node.view()) + "\"")
                              .WithHint("system.cluster_health lists the members."));
      return;
    }
    verb.target = target->id;
  }
  if (const Status up = CheckNotDown(InputsOf(node_.State()), verb); !up.ok()) {
    return shmem::Answer(slot, up);
  }
  ProposeFor(slot, verb, [this, slot, id = verb.id](const failover::ApplyResult&) {
    waiting_.push_back({slot, id});
  });
}

void RequestServer::RestartNode(shared::RequestSlot* slot) {
  const failover::Member* member = node_.cluster().FindMember(slot->arguments.node.view());
  if (member == nullptr) {
    shmem::Answer(slot, Status::Error("22023", "there is no such member")
                            .WithHint("system.cluster_health lists the members."));
    return;
  }
  if (const Status possible = CheckRestart(node_.State(), member->id); !possible.ok()) {
    shmem::Answer(slot, possible);
    return;
  }
  const auto peer = node_.peers().find(member->id);
  const RestartOrder order{peer->second.report->boot, std::string(slot->arguments.user.view()) +
                                                          " on " + node_.identity().node_name};
  Waiting waiting{slot, failover::RequestId()};
  waiting.restarting = member->id;
  waiting.boot = order.boot;
  waiting_.push_back(waiting);
  if (member->id == node_.self()) {
    restarter_.ObeyRestart(order.by);
    return;
  }
  node_.peer_transport().Forward(
      member->id.value(), order.Format(), kAnswerTimeoutMs,
      [this, slot, boot = order.boot](const Result<std::string>& answer) {
        node_.inbox().Post(Inbox::Kind::kAnswer, [this, slot, boot, status = answer.status()] {
          RestartAnswered(slot, boot, status);
        });
      });
}

// Accepted: the answer to the client comes with the node's first report of its new start. So it
// does when the node was gone before its answer.
void RequestServer::RestartAnswered(shared::RequestSlot* slot, failover::BootId boot,
                                    const Status& status) {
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

// Requests that end with the cluster's state, not with their first entry.
void RequestServer::AnswerFinished() {
  std::erase_if(waiting_, [this](const Waiting& waiting) {
    if (shmem::IsAbandoned(waiting.slot)) {
      shmem::Answer(waiting.slot, Status::Ok());  // frees the slot
      return true;
    }
    return AnswerIfFinished(waiting);
  });
}

bool RequestServer::AnswerIfFinished(const Waiting& waiting) {
  if (waiting.restarting) {
    const auto peer = node_.peers().find(waiting.restarting);
    const bool back = peer != node_.peers().end() && peer->second.report &&
                      peer->second.report->boot != waiting.boot;
    if (back) {
      shmem::Answer(waiting.slot, Status::Ok());
    }
    return back;
  }
  if (waiting.completion) {
    const Outcome outcome = waiting.completion(node_.State());
    if (outcome) {
      const int32_t backend = waiting.slot->backend_procno.load();
      AnswerOutcome(waiting.slot, *outcome);
      if (waiting.ends_session && waiting.ends_session(node_.State())) {
        AwaitResultDelivered(backend);
      }
    }
    return outcome.has_value();
  }
  return AnswerIfFailedOver(waiting);
}

bool RequestServer::AnswerIfFailedOver(const Waiting& waiting) {
  const failover::FailoverRequest* request = node_.cluster().FindRequest(waiting.request);
  if (request != nullptr && request->outcome == failover::RequestOutcome::kPending) {
    // The revoke of a switchover is the last that a session on the old primary can learn.
    const failover::ClusterState& cluster = node_.cluster();
    const failover::NodeId next =
        cluster.recruiting() ? request->verb.target : cluster.appointment().node;
    const bool last_word = request->verb.kind == failover::RequestKind::kSwitchover &&
                           request->epoch && server_.facts().pg == failover::PgState::kPrimary &&
                           next != node_.self();
    if (last_word) {
      const int32_t backend = waiting.slot->backend_procno.load();
      shmem::Answer(waiting.slot, Status::Ok(), cluster.NameOf(next));
      AwaitResultDelivered(backend);
    }
    return last_word;
  }
  if (request != nullptr && request->outcome == failover::RequestOutcome::kDone) {
    shmem::Answer(waiting.slot, Status::Ok(),
                  node_.cluster().NameOf(node_.cluster().appointment().node));
  } else {
    const bool revoked = request != nullptr && request->epoch;
    shmem::Answer(waiting.slot,
                  Status::Error("RX100", revoked ? "the failover did not end as requested"
                                                 : "the failover was not carried out")
                      .WithDetail(request == nullptr ? "" : request->detail));
  }
  return true;
}

}  // namespace pgquorum::consensus
