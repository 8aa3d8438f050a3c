#include "pgcommon/pg.h"

#include <utility>

#include "base/storage/files.h"
#include "bgworkers/consensus/node/forced_quorum.h"
#include "bgworkers/consensus/node/lease_keeper.h"
#include "cluster/identity/force_order.h"
#include "cluster/identity/text_record.h"

namespace pgquorum::consensus {

using failover::NodeId;

using identity::ForceOrder;

Status ForcedQuorum::StartRaft() {
  Result<std::optional<identity::ForceOrder>> order = ReadForceOrder();
  if (!order.ok()) {
    return order.status();
  }
  Status started = node_.StartRaft(order.value());
  if (!order.value() || (!started.ok() && started.sqlstate() != raft::kErrBadChange)) {
    return started;
  }
  forced_ = started.ok();
  if (Status forgotten = ForgetForceOrder(*order.value(), started); !forgotten.ok()) {
    return forgotten;
  }
  if (!started.ok()) {
    started = node_.StartRaft(std::nullopt);
  }
  return started;
}

// The order that waits in the state directory. One that cannot be read stops the worker: to go on
// as if nobody had ordered anything is not what the administrator expects.
Result<std::optional<ForceOrder>> ForcedQuorum::ReadForceOrder() const {
  std::string path = node_.options().state_directory + "/" + identity::kForceOrderFile;
  if (!identity::FileExists(path)) {
    return std::optional<ForceOrder>();
  }
  Result<ForceOrder> order = identity::Load<ForceOrder>(path);
  Status status = order.status();
  if (status.ok() && (order.value().cluster_id != node_.identity().cluster_id ||
                      order.value().node != node_.self().value())) {
    status = Status::Error("XX001", "file \"" + path + "\" is the order of another node");
  }
  if (!status.ok()) {
    return Status::Error(status.sqlstate(), status.message())
        .WithDetail("A quorum was to be forced, and nothing of it was carried out.")
        .WithHint("Remove the file, and give the order again while the server is stopped.");
  }
  return std::optional<ForceOrder>(std::move(order).value());
}

// Carried out or refused: it is not tried again. After a crash in between the log itself says that
// it was carried out.
Status ForcedQuorum::ForgetForceOrder(const ForceOrder& order, const Status& refusal) {
  if (refusal.ok()) {
    ereport(LOG, (errmsg("pgquorum: forced quorum: the Raft log goes on with %s; shut out: %s",
                         identity::NamesOf(order.survivors).c_str(),
                         identity::NamesOf(order.lost).c_str())));
  } else {
    ereport(WARNING, (errmsg("pgquorum: the forced quorum was refused, and nothing was changed: %s",
                             refusal.ToString().c_str())));
    server_.SetWarning("a forced quorum was refused: " + refusal.message());
  }
  return identity::RemoveFileDurably(node_.options().state_directory + "/" +
                                     identity::kForceOrderFile);
}

// Repeated whenever the node is heard: it may not have been able to save it.
void ForcedQuorum::TellShutOut(NodeId node, const ForceOrder& order) {
  node_.peer_transport().Send(node.value(), transport::Channel::kLease,
                              std::string(1, kShutOut) + order.Format());
}

// What the command line asks of the survivors that answer: whose log is the longest? Any thread.
void ForcedQuorum::AnswerStatus(const transport::TransportCallbacks::Answer& answer) const {
  raft::LogPosition last = node_.machine().last();
  identity::TextRecord record("status", 1);
  record.SetNumber("raft_node_id", node_.self().value());
  record.SetNumber("cluster_id", node_.identity().cluster_id);
  record.SetNumber("last_term", last.term.value());
  record.SetNumber("last_index", last.index.value());
  answer(record.Format());
}

// A survivor says that this node was left out. Durable first; then the server starts again, and
// stays closed (extension/boot): no Raft, no lease, no pledge, no upstream.
void ForcedQuorum::OnShutOut(NodeId from, std::string_view body) {
  Result<ForceOrder> order = ForceOrder::Parse(body);
  bool known = node_.cluster().FindMember(from) != nullptr;
  for (const identity::Peer& peer : links_.saved().members) {
    known = known || peer.raft_node_id == from.value();
  }
  if (!order.ok() || !known || order.value().cluster_id != node_.identity().cluster_id ||
      !order.value().Survives(from.value()) || !order.value().ShutsOut(node_.self().value())) {
    return;
  }
  Status saved =
      identity::Save(node_.options().state_directory + "/" + identity::kShutOutFile, order.value());
  if (!saved.ok()) {
    ereport(LOG, (errmsg("pgquorum: could not save that this node was shut out: %s",
                         saved.message().c_str())));
    return;
  }
  shmem::CloseGate();
  ereport(WARNING, (errmsg("pgquorum: %s", identity::WhyShutOut(order.value()).c_str())));
  Status restarted = server_.CloseForGood();
  node_.Fail(restarted.ok() ? Status::Error("57P01", "this node was shut out") : restarted);
}

}  // namespace pgquorum::consensus
