// Switchovers and forced failovers that a session asks for.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/postgres/postgres_client.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {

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

bool Node::AnswerIfFailedOver(const Waiting& waiting) {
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

}  // namespace pgquorum::consensus
