#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "storage/latch.h"
}

#include <algorithm>
#include <span>
#include <utility>

#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/partner_service.h"
#include "bgworkers/consensus/readiness.h"
#include "cluster/failover/node_records.h"
#include "cluster/raft_options.h"
#include "bgworkers/consensus/wall_clock.h"
#include "transport/pki.h"

namespace pgquorum::consensus {

using failover::kMs;
using failover::NodeId;
using failover::TimeNs;

namespace {

// While something is under way whose progress is no event (promotion, replay, a list going into
// force), the facts are looked at this often: a takeover is a row of such steps, so at first in
// haste.
constexpr TimeNs kHastyInterval = 1 * kMs;
constexpr TimeNs kHaste = 1000 * kMs;
constexpr TimeNs kBusyInterval = 5 * kMs;
// Facts of a settled node that arrive without an event: positions, health.
constexpr TimeNs kCalmInterval = 100 * kMs;
constexpr TimeNs kSlotsInterval = 1000 * kMs;
constexpr TimeNs kInspectionInterval = 1000 * kMs;
// A main loop that has not turned for so long hangs: another node shall lead.
constexpr TimeNs kHangingLoop = 5000 * kMs;
constexpr int kMaxSteps = 8;
// A request of a backend waits for so many halves of the longest election timeout before it is told
// that nobody leads.
constexpr uint64_t kHalfElectionsWaitedFor = 3;
// A member that stays away for more WAL than this comes back by a new base backup.
constexpr uint64_t kMaxRetainedBytes = uint64_t{16} << 30;
// The log holds decisions, not data: small segments keep an idle node small.
constexpr uint64_t kSegmentBytes = uint64_t{1} << 20;

bool IsCalm(failover::AgentState state) {
  return state == failover::AgentState::kPrimary || state == failover::AgentState::kFollowing ||
         state == failover::AgentState::kWitness || state == failover::AgentState::kClosed;
}

}  // namespace

Node::Node(Options options)
    : options_(std::move(options)),
      self_(options_.identity.raft_node_id),
      random_(shmem::BootTimeNs() ^ (uint64_t{static_cast<uint32_t>(MyProcPid)} << 32) ^
              options_.identity.raft_node_id),
      server_({options_.data_directory, options_.state_directory}, options_.identity, options_.tls,
              peers_),
      parameters_(options_.data_directory, options_.state_directory, self_),
      keys_(options_.state_directory, options_.identity.cluster_id),
      agent_(self_),
      coordinator_(self_),
      lease_(self_),
      cluster_(machine_.published()),
      worker_id_(random_.Next()),
      session_(
          kHalfElectionsWaitedFor * static_cast<uint64_t>(options_.raft.longest_ms()) / 2 * kMs,
          [this](const raft::SessionCommand& command, raft::SessionClient::Answer answer) {
            host_->ProposeSession(
                command, [this, answer = std::move(answer)](const Status& status, raft::Index index,
                                                            const std::string& result) {
                  inbox_.Post(Inbox::Kind::kAnswer,
                              [answer, status, index, result] { answer(status, index, result); });
                });
          }) {}

Node::~Node() {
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

Result<std::unique_ptr<Node>> Node::Start(Options options) {
  std::unique_ptr<Node> node(new Node(std::move(options)));
  Status opened = node->server_.Open();
  if (!opened.ok()) {
    // A node that does not know what it promised stays closed, but shows why.
    ereport(LOG, (errmsg("pgquorum: this node stays closed: %s", opened.message().c_str())));
  }
  // The host first: the transport delivers into it from its first moment on. Until there is a
  // transport, what the host sends is dropped, as if the network were slow.
  Status started = node->StartRaft();
  if (started.ok()) {
    started = node->StartTransport();
  }
  if (!started.ok()) {
    return started;
  }
  // Alone it need not wait for anybody's silence. With others the core ignores this where it must.
  // A forced membership's heir has voted for itself already.
  if (node->peers_file_.members.size() <= 1 || node->forced_) {
    node->host_->Campaign();
  }
  return node;
}

transport::TransportCallbacks Node::TransportCallbacks() {
  transport::TransportCallbacks callbacks;
  callbacks.on_frame = [this](uint64_t from, transport::Channel channel, transport::Urgency urgency,
                              std::string payload) {
    if (channel == transport::Channel::kRaft) {
      host_->Receive(raft::NodeId(from), payload);
      return;
    }
    // A routine report is read at the next turn, which is never far.
    inbox_.Post(
        urgency == transport::Urgency::kRoutine ? Inbox::Kind::kRoutine : Inbox::Kind::kDroppable,
        [this, from, channel, payload = std::move(payload)] {
          OnFrame(NodeId(from), channel, payload);
        });
  };
  callbacks.on_peer_event = [this](const transport::PeerEvent& event) {
    inbox_.Post(Inbox::Kind::kAnswer, [this, event] { OnPeerEvent(event); });
  };
  callbacks.on_announcement = [this](std::string announcement) {
    inbox_.Post(Inbox::Kind::kDroppable,
                [this, announcement = std::move(announcement)] { OnAnnouncement(announcement); });
  };
  callbacks.on_join = [this](transport::JoinRequest request, transport::JoinAnswer answer) {
    inbox_.Post(Inbox::Kind::kDroppable,
                [this, request = std::move(request), answer] { OnJoin(request, answer); });
  };
  callbacks.on_status = [this](const std::string&, transport::TransportCallbacks::Answer answer) {
    AnswerStatus(answer);
  };
  callbacks.on_forward = [this](const std::string& caller, std::string request,
                                transport::TransportCallbacks::Answer answer) {
    inbox_.Post(Inbox::Kind::kDroppable,
                [this, caller, request = std::move(request), answer = std::move(answer)] {
                  const Outcome outcome = tasks_.Answer(State(), caller, request);
                  outcome ? answer(*outcome) : OnRestart(caller, request, answer);
                });
  };
  callbacks.on_partner = [this](const std::string&, const std::string& request,
                                const transport::TransportCallbacks::Answer& answer) {
    inbox_.Post(Inbox::Kind::kDroppable, [this, request, answer] {
      const failover::RaftView raft = ViewRaft();
      cluster_ = machine_.published();
      ServePartner(
          request, [this] { return State(); }, raft.caught_up ? raft.term : 0, *this, answer);
    });
  };
  return callbacks;
}

Status Node::StartTransport() {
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
  if (options_.tls) {
    certificates_.emplace(options.pki_directory, me.node_name);
  }
  transport_ = std::make_unique<transport::Transport>(std::move(options), TransportCallbacks());
  Result<identity::Peers> peers =
      identity::Load<identity::Peers>(options_.state_directory + "/" + identity::kPeersFile);
  if (peers.ok()) {
    peers_file_ = peers.value();
    transport_->SetPeers(PeersToDial(peers_file_));
  }
  Status started = LoadKeys();
  if (started.ok()) {
    started = transport_->Start();
  }
  if (started.ok()) {
    raft_transport_.SetReady();
  }
  return started;
}

Status Node::StartRaft() {
  Result<std::optional<identity::ForceOrder>> order = ReadForceOrder();
  if (!order.ok()) {
    return order.status();
  }
  host_ = MakeHost(order.value());
  Status started = host_->Start();
  if (!order.value() || (!started.ok() && started.sqlstate() != raft::kErrBadChange)) {
    return started;
  }
  forced_ = started.ok();
  if (Status forgotten = ForgetForceOrder(*order.value(), started); !forgotten.ok()) {
    return forgotten;
  }
  if (!started.ok()) {
    host_ = MakeHost(std::nullopt);
    started = host_->Start();
  }
  return started;
}

std::unique_ptr<raft::Host> Node::MakeHost(const std::optional<identity::ForceOrder>& order) {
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
  observers.on_fatal = [this](const pgquorum::Status& status) {
    inbox_.Post(Inbox::Kind::kAnswer, [this, status] { fatal_ = status; });
  };
  return std::make_unique<raft::Host>(std::move(options), raft_transport_, machine_,
                                      std::move(observers));
}

TimeNs Node::Turn() {
  TimeNs now = static_cast<TimeNs>(shmem::BootTimeNs());
  turned_at_.store(now);
  stalls_.Begin(now, turn_due_);
  server_.SetStalled(stalls_.LongestMs(now));
  inbox_.Run();
  CatchUp(now);
  ProposeAgain(now);
  TakeRequests();
  ConfirmLeaderReads();
  InspectServer(now);
  for (int step = 0; step < kMaxSteps && StepAgent(now); ++step) {
    now = static_cast<TimeNs>(shmem::BootTimeNs());
  }
  StepCoordinator(now);
  RunLease(now);
  UpdatePeers();
  FollowKeys();
  const TimeNs partner_due = partner_link_.Step(State(), own_key_);
  AnswerFinished();
  KeepFailoverSlots(now);
  KeepArchive(now);
  const TimeNs tasks_due = tasks_.Run(State(), *this);
  if (const Status ended = removed_members_.Disconnect(*cluster_, keys_.list()); !ended.ok()) {
    ereport(LOG, (errmsg("pgquorum: %s", ended.message().c_str())));
  }
  if (now >= slots_due_) {
    slots_due_ = now + kSlotsInterval;
    ReconcileSlots();
    WatchCertificates();
    MaintainKeys();
    PinUpstream();
    RecordNewAddresses();
  }
  if (report_now_ || now >= report_due_) {
    SendReport(now);
    publish_due_ = now;
  }
  if (now >= publish_due_ || published_index_ != cluster_->applied_index()) {
    publish_due_ = now + kCalmInterval;
    Publish(now);
  }
  turn_due_ =
      std::min({now + LookInterval(now), report_due_, agent_due_, coordinator_due_, publish_due_,
                tasks_due, partner_due, lease_.wanted() ? lease_.next_poll() : failover::kNever});
  return turn_due_;
}

// Until the next look at the facts.
TimeNs Node::LookInterval(TimeNs now) {
  // A delayed or fenced standby may wait for hours.
  const bool held = server_.facts().apply_delay_ms != 0 || failover::IsFenced(*cluster_, self_);
  if (((IsCalm(agent_.state()) || held) && Settled()) ||
      cluster_->pair().role == failover::PairRole::kDeposed) {
    busy_since_ = 0;
    return kCalmInterval;
  }
  if (busy_since_ == 0) {
    busy_since_ = now;
  }
  return now - busy_since_ < kHaste ? kHastyInterval : kBusyInterval;
}

// Nothing of the leadership or of a change of its rule is under way.
bool Node::Settled() const {
  if (!cluster_->created() || cluster_->recruiting() || !cluster_->appointment().settled) {
    return false;
  }
  const failover::LocalFacts& facts = server_.facts();
  bool list_pending = facts.pg == failover::PgState::kPrimary &&
                      (facts.list_version != cluster_->rule().version || !facts.list_confirmed);
  return !list_pending && cluster_->PendingRequest() == nullptr && !cluster_->pair().switching;
}

// Configuration, parameters and slots: what would get in the way of a change of the primary.
void Node::InspectServer(TimeNs now) {
  if (options_.identity.witness) {
    server_.SetWarning(certificate_warning_);
    return;
  }
  if (server_.postgres().hot_standby_active || !server_.postgres().in_recovery) {
    parameters_.EndTrial();
  }
  if (current_) {
    parameters_.Apply(*cluster_, server_.facts().boot);
  }
  if (now < inspection_due_ && !parameters_.Reloaded()) {
    return;
  }
  inspection_due_ = now + kInspectionInterval;
  const ConfigFiles files = ReadConfigFiles();
  parameters_.Refresh(files);
  const std::string obstacle =
      FindObstacle(files, server_.postgres(), options_.identity.listen, options_.tls);
  server_.SetObstacle(obstacle.empty() ? CertificateObstacle() : obstacle);
  const std::string warning =
      certificate_warning_.empty() ? FindStaleSlot(server_.postgres()) : certificate_warning_;
  server_.SetWarning(warning.empty() ? archive_.warning() : warning);
  if (current_ && !server_.stopping() &&
      parameters_.FollowPrimary(*cluster_, peers_, server_.postgres(), now)) {
    ObeyRestart("pgquorum, to adopt the primary's higher limits");
  }
}

void Node::WatchCertificates() {
  if (!certificates_) {
    return;
  }
  CertificateFinding finding = certificates_->Look(UnixMicroseconds() / 1'000'000);
  if (!finding.problem.empty()) {
    ereport(WARNING, (errmsg("pgquorum: the new certificate files are not used: %s",
                             finding.problem.c_str())));
  }
  if (finding.warning != certificate_warning_) {
    certificate_warning_ = finding.warning;
    if (!finding.warning.empty()) {
      ereport(WARNING, (errmsg("pgquorum: %s", finding.warning.c_str())));
    }
  }
  if (finding.replaced || !finding.problem.empty()) {
    NoteNewCertificate(finding.replaced);
  }
}

void Node::KeepFailoverSlots(TimeNs now) {
  SlotKeeper& keeper = server_.failover_slots();
  if (const auto write = current_ ? keeper.Step(*cluster_, now) : std::nullopt) {
    ProposeOnce(
        *write, [] { return true; },
        [&keeper](const Result<failover::ApplyResult>& done) { keeper.Written(done.status()); });
  }
}

void Node::ReconcileSlots() {
  // An old state would drop the slots of nodes that came later.
  if (!cluster_->created() || !current_) {
    return;
  }
  SlotPlan plan;
  plan.self = options_.identity.node_name;
  plan.own_end = server_.facts().history.end;
  plan.retain_bytes_max = kMaxRetainedBytes;
  const auto keep_for = [&](NodeId id, const std::string& name) {
    auto peer = peers_.find(id);
    bool known = peer != peers_.end() && peer->second.report;
    plan.members[name] =
        known ? std::max(peer->second.report->receive_lsn, peer->second.report->replay_lsn)
              : failover::Lsn();
  };
  for (const auto& [id, member] : cluster_->members()) {
    if (member.data()) {
      keep_for(id, member.info.name);
    }
  }
  for (const auto& [id, node] : cluster_->partner().nodes) {
    if (node.data) {
      keep_for(id, PartnerAlias(id, node.name));
    }
  }
  server_.ReconcileSlots(std::move(plan), *cluster_);
}

}  // namespace pgquorum::consensus
