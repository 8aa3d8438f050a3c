#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
}

#include <span>
#include <utility>

#include "bgworkers/consensus/node/runtime.h"
#include "cluster/raft_options.h"

namespace pgquorum::consensus {

using failover::kMs;
using failover::TimeNs;

namespace {

constexpr TimeNs kCatchUpInterval = 200 * kMs;
// A main loop that has not turned for so long hangs: another node shall lead.
constexpr TimeNs kHangingLoop = 5000 * kMs;
// The log holds decisions, not data: small segments keep an idle node small.
constexpr uint64_t kSegmentBytes = uint64_t{1} << 20;

void Force(const identity::ForceOrder& order, raft::HostOptions& options) {
  options.force.emplace();
  for (const identity::Peer& survivor : order.survivors) {
    options.force->configuration.voters.emplace_back(survivor.raft_node_id);
  }
  options.force->context = order.Format();
}

}  // namespace

NodeRuntime::NodeRuntime(NodeOptions options)
    : options_(std::move(options)),
      self_(options_.identity.raft_node_id),
      random_(shmem::BootTimeNs() ^ (uint64_t{static_cast<uint32_t>(MyProcPid)} << 32) ^
              options_.identity.raft_node_id),
      cluster_(machine_.published()) {}

void NodeRuntime::Stop() {
  inbox_.Close();
  // Both call into each other from their threads: end both before either is destroyed.
  if (transport_) {
    transport_->Stop();
  }
  if (host_) {
    host_->Stop();
  }
  transport_.reset();
  host_.reset();
}

Status NodeRuntime::StartRaft(const std::optional<identity::ForceOrder>& order) {
  host_ = MakeHost(order);
  return host_->Start();
}

std::unique_ptr<raft::Host> NodeRuntime::MakeHost(
    const std::optional<identity::ForceOrder>& order) {
  raft::HostOptions options;
  options.raft.id = raft::NodeId(self_.value());
  options.raft.seed = random_.Next();
  Apply(options_.raft, options.raft);
  options.directory = options_.state_directory + "/" + identity::kRaftDirectory;
  options.cluster_id = options_.identity.cluster_id;
  options.log.segment_bytes = kSegmentBytes;
  if (options_.identity.join_addresses.empty()) {
    options.bootstrap = raft::Configuration();
    options.bootstrap->voters = {options.raft.id};
  }
  if (order) {
    Force(*order, options);
  }
  options.admit = [this](raft::NodeId from) { return machine_.Admits(FromRaft(from)); };
  options.fit_to_lead = [this] {
    const TimeNs turned_at = turned_at_.load();
    return turned_at == 0 || static_cast<TimeNs>(shmem::BootTimeNs()) - turned_at < kHangingLoop;
  };
  raft::HostObservers observers;
  observers.on_appended = [this](const raft::Entry& entry) { machine_.NoteAppended(entry); };
  observers.on_truncated = [this](raft::Index from) { machine_.NoteTruncated(from); };
  observers.on_applied = [this](std::span<const raft::Entry> entries) {
    machine_.NoteApplied(entries.back());
    inbox_.Poke();
  };
  observers.on_leadership_change = [this](const raft::Leadership& leadership) {
    machine_.NoteLeadership(leadership);
    inbox_.Poke();
  };
  observers.on_restored = [this](const raft::SnapshotMeta&) { inbox_.Poke(); };
  observers.on_reverted = [this] {
    reverts_.fetch_add(1);
    inbox_.Poke();
  };
  observers.on_fatal = [this](const pgquorum::Status& status) {
    inbox_.Post(Inbox::Kind::kAnswer, [this, status] { fatal_ = status; });
  };
  return std::make_unique<raft::Host>(std::move(options), raft_transport_, machine_,
                                      std::move(observers));
}

void NodeRuntime::CreateTransport(transport::TransportCallbacks callbacks) {
  const identity::NodeIdentity& me = options_.identity;
  transport::TransportOptions options;
  options.cluster_id = me.cluster_id;
  options.node_id = me.raft_node_id;
  options.node_name = me.node_name;
  options.listen_host = me.raft.host;
  options.listen_port = me.raft.port;
  options.advertise_host = me.raft.host;
  options.pki_directory = PkiDirectory();
  options.insecure = !options_.tls;
  transport_ = std::make_unique<transport::Transport>(std::move(options), std::move(callbacks));
}

Status NodeRuntime::StartTransport() {
  Status started = transport_->Start();
  if (started.ok()) {
    raft_transport_.SetReady();
  }
  return started;
}

std::string NodeRuntime::PkiDirectory() const {
  return options_.state_directory + "/" + identity::kPkiDirectory;
}

// A worker that has just started has applied a prefix of the log. Once a leader has confirmed how
// far that must reach, the agent may conclude from what is not there.
void NodeRuntime::CatchUp(TimeNs now) {
  if (current_ || now < catch_up_due_) {
    return;
  }
  catch_up_due_ = now + kCatchUpInterval;
  host_->ReadIndex(raft::ReadMode::kQuorum, [this](const Status& status, raft::Index) {
    if (status.ok()) {
      inbox_.Post(Inbox::Kind::kAnswer, [this] { current_ = true; });
    }
  });
}

NodeState NodeRuntime::State() const {
  return {*cluster_, peers_, self_, current_, host_->status(), machine_.voters(), transport_.get()};
}

}  // namespace pgquorum::consensus
