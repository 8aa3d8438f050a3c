#include "bgworkers/consensus/peer_question.h"

#include <mutex>
#include <utility>

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "transport/transport.h"

namespace pgquorum::consensus {

struct PeerQuestion::Mailbox {
  std::mutex mutex;
  Outcome answer;
};

void PeerQuestion::Ask(transport::Transport& transport, failover::NodeId node, std::string request,
                       int timeout_ms) {
  mailbox_ = std::make_shared<Mailbox>();
  transport.Forward(node.value(), std::move(request), timeout_ms,
                    [mailbox = mailbox_](Result<std::string> answer) {
                      const std::lock_guard lock(mailbox->mutex);
                      mailbox->answer = std::move(answer);
                    });
}

Outcome PeerQuestion::Take() {
  const std::shared_ptr<Mailbox> mailbox = mailbox_;
  if (mailbox == nullptr) {
    return std::nullopt;
  }
  const std::lock_guard lock(mailbox->mutex);
  if (mailbox->answer) {
    mailbox_.reset();
  }
  return std::move(mailbox->answer);
}

Status CheckCallerHasData(const NodeState& state, const std::string& caller) {
  const failover::Member* member = state.cluster.FindMember(caller);
  if (SettingInForce("pgquorum.tls") != "off" && (member == nullptr || !member->data())) {
    return Status::Error("42501", "\"" + caller + "\" is no data node of the cluster");
  }
  return Status::Ok();
}

}  // namespace pgquorum::consensus
