// Requests from SQL, through shared memory.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/audit.h"
#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/postgres/postgres_client.h"
#include "cluster/failover/feature_level.h"

namespace pgquorum::consensus {

using failover::TimeNs;

namespace {

constexpr TimeNs kRepeatInterval = 50 * failover::kMs;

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
  const FunctionCall call = CallOf(slot->arguments);
  const Result<CommandPlan> planned = handler(call, State());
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

Status Node::Rehearse(const failover::Command& command) const {
  const Status supported = failover::CheckMembersSupport(command, *cluster_, peers_);
  failover::ClusterState copy = *cluster_;
  return supported.ok() ? copy.Apply(copy.applied_index() + 1, command).status : supported;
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
                      std::function<void(const failover::ApplyResult&)> applied,
                      const failover::Change& change) {
  LogRequest(slot->arguments);
  ProposeOnce(
      WithAudit(AuditEventOf(slot->arguments, change), command),
      [slot] { return !shmem::IsAbandoned(slot); },
      [slot, applied = std::move(applied)](const Result<failover::ApplyResult>& outcome) {
        if (outcome.ok()) {
          applied(outcome.value());
        } else {
          shmem::Answer(slot, outcome.status());
        }
      });
}

// While a member runs release 0.1.0 the command goes alone: only the server log has it.
failover::Command Node::WithAudit(failover::AuditEvent event,
                                  const std::optional<failover::Command>& command) const {
  event.node = options_.identity.node_name;
  failover::Shorten(event);
  const failover::Command audited =
      failover::Audited{std::move(event), command ? failover::Encode(*command) : ""};
  return command && !failover::CheckMembersSupport(audited, *cluster_, peers_).ok() ? *command
                                                                                    : audited;
}

void Node::Audit(const shared::RequestSlot* slot, const failover::Change& change) {
  LogRequest(slot->arguments);
  Propose(WithAudit(AuditEventOf(slot->arguments, change), std::nullopt), [](const Status&) {});
}

void Node::ProposeAgain(TimeNs now) {
  if (now >= repeat_due_) {
    repeat_due_ = now + kRepeatInterval;
    session_.Repeat(static_cast<uint64_t>(now));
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
      const int32_t backend = waiting.slot->backend_procno.load();
      AnswerOutcome(waiting.slot, *outcome);
      if (waiting.ends_session && waiting.ends_session(State())) {
        AwaitResultDelivered(backend);
      }
    }
    return outcome.has_value();
  }
  return AnswerIfFailedOver(waiting);
}

}  // namespace pgquorum::consensus
