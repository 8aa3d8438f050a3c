#include "pgcommon/pg.h"

#include <algorithm>
#include <utility>

#include "base/storage/errors.h"
#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/node.h"
#include "bgworkers/consensus/partner_service.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/policy/way_out.h"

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
constexpr TimeNs kSlotsInterval = 1000 * kMs;
constexpr int kMaxSteps = 8;

bool IsCalm(failover::AgentState state) {
  return state == failover::AgentState::kPrimary || state == failover::AgentState::kFollowing ||
         state == failover::AgentState::kWitness || state == failover::AgentState::kClosed;
}

}  // namespace

Node::Node(Options options)
    : node_(std::move(options)),
      server_({node_.options().data_directory, node_.options().state_directory}, node_.identity(),
              node_.options().tls, node_.peers()) {}

Node::~Node() {
  node_.Stop();  // its threads call into the other members
}

Result<std::unique_ptr<Node>> Node::Start(Options options) {
  std::unique_ptr<Node> node(new Node(std::move(options)));
  Status opened = node->server_.Open();
  if (opened.sqlstate() == kErrDiskFull) {
    return opened;  // the next worker tries again
  }
  if (!opened.ok()) {
    // A node that does not know what it promised stays closed, but shows why.
    ereport(LOG, (errmsg("pgquorum: this node stays closed: %s", opened.message().c_str()),
                  errhint("If a file is damaged or missing, call system.reinitialize_node() for "
                          "this node on another one.")));
  }
  // The host first: the transport delivers into it from its first moment on. Until there is a
  // transport, what the host sends is dropped, as if the network were slow.
  Status started = node->forced_quorum_.StartRaft();
  if (started.ok()) {
    if (const std::string damage = node->node_.raft_host().status()->damage; !damage.empty()) {
      NoteFileRepair(node->node_.options().state_directory + "/" + identity::kRaftDirectory,
                     damage);
    }
    started = node->StartTransport();
  }
  if (!started.ok()) {
    return started;
  }
  // Alone it need not wait for anybody's silence. With others the core ignores this where it must.
  // A forced membership's heir has voted for itself already.
  if (node->links_.saved().members.size() <= 1 || node->forced_quorum_.forced()) {
    node->node_.raft_host().Campaign();
  }
  return node;
}

Status Node::StartTransport() {
  node_.CreateTransport(TransportCallbacks());
  links_.Load();
  const Status loaded = keys_.LoadKeys();
  return loaded.ok() ? node_.StartTransport() : loaded;
}

transport::TransportCallbacks Node::TransportCallbacks() {
  transport::TransportCallbacks callbacks;
  callbacks.on_frame = [this](uint64_t from, transport::Channel channel, transport::Urgency urgency,
                              std::string payload) {
    if (channel == transport::Channel::kRaft) {
      node_.raft_host().Receive(raft::NodeId(from), payload);
      return;
    }
    if (channel == transport::Channel::kLease && payload.starts_with(kLeaseRequest)) {
      if (node_.machine().Admits(NodeId(from))) {
        lease_.OnRequest(NodeId(from), std::string_view(payload).substr(1));
      }
      return;
    }
    // A routine report is read at the next turn, but silence counts from its arrival.
    const auto arrived = static_cast<TimeNs>(shmem::BootTimeNs());
    node_.inbox().Post(
        urgency == transport::Urgency::kRoutine ? Inbox::Kind::kRoutine : Inbox::Kind::kDroppable,
        [this, from, channel, arrived, payload = std::move(payload)] {
          OnFrame(NodeId(from), channel, payload, arrived);
        });
  };
  callbacks.on_peer_event = [this](const transport::PeerEvent& event) {
    node_.inbox().Post(Inbox::Kind::kAnswer, [this, event] { OnPeerEvent(event); });
  };
  callbacks.on_announcement = [this](std::string announcement) {
    node_.inbox().Post(Inbox::Kind::kDroppable, [this, announcement = std::move(announcement)] {
      keys_.OnAnnouncement(announcement);
    });
  };
  callbacks.on_join = [this](transport::JoinRequest request, transport::JoinAnswer answer) {
    node_.inbox().Post(Inbox::Kind::kDroppable, [this, request = std::move(request), answer] {
      joins_.OnJoin(request, answer);
    });
  };
  callbacks.on_status = [this](const std::string&, transport::TransportCallbacks::Answer answer) {
    forced_quorum_.AnswerStatus(answer);
  };
  callbacks.on_forward = [this](const std::string& caller, std::string request,
                                transport::TransportCallbacks::Answer answer) {
    node_.inbox().Post(Inbox::Kind::kDroppable,
                       [this, caller, request = std::move(request), answer = std::move(answer)] {
                         const Outcome outcome = tasks_.Answer(node_.State(), caller, request);
                         outcome ? answer(*outcome) : restarter_.OnRestart(caller, request, answer);
                       });
  };
  callbacks.on_partner = [this](const std::string&, const std::string& request,
                                const transport::TransportCallbacks::Answer& answer) {
    node_.inbox().Post(Inbox::Kind::kDroppable, [this, request, answer] {
      const failover::RaftView raft = coordinator_.ViewRaft();
      node_.Refresh();
      ServePartner(
          request, [this] { return node_.State(); }, raft.caught_up ? raft.term : 0, task_host_,
          answer);
    });
  };
  return callbacks;
}

void Node::OnFrame(NodeId from, transport::Channel channel, const std::string& payload,
                   TimeNs arrived) {
  if (std::optional<identity::ForceOrder> order = node_.machine().OrderAgainst(from)) {
    if (channel == transport::Channel::kReport) {
      forced_quorum_.TellShutOut(from, *order);
    }
    return;
  }
  if (channel == transport::Channel::kReport) {
    links_.OnReport(from, payload, arrived);
    return;
  }
  if (channel != transport::Channel::kLease || payload.empty()) {
    return;
  }
  std::string_view body = std::string_view(payload).substr(1);
  if (payload[0] == kLeaseGrant) {
    lease_.OnGrant(from, body, arrived);
  } else if (payload[0] == kShutOut) {
    forced_quorum_.OnShutOut(from, body);
  }
}

void Node::OnPeerEvent(const transport::PeerEvent& event) {
  const NodeId node(event.peer);
  const std::optional<identity::ForceOrder> order = node_.machine().OrderAgainst(node);
  if (!order) {
    links_.OnPeerEvent(event);
  } else if (event.kind == transport::PeerEventKind::kConnected) {
    forced_quorum_.TellShutOut(node, *order);
  }
}

TimeNs Node::Turn() {
  TimeNs now = static_cast<TimeNs>(shmem::BootTimeNs());
  node_.NoteTurn(now);
  stalls_.Begin(now, turn_due_);
  server_.SetStalled(stalls_.LongestMs(now));
  node_.inbox().Run();
  node_.CatchUp(now);
  proposer_.ProposeAgain(now);
  requests_.TakeRequests();
  leader_reads_.ConfirmLeaderReads(node_.raft_host());
  maintenance_.InspectServer(now);
  if (logins_.Step(now)) {
    links_.ReportNow();
  }
  for (int step = 0; step < kMaxSteps && StepAgent(now); ++step) {
    now = static_cast<TimeNs>(shmem::BootTimeNs());
  }
  coordinator_.StepCoordinator(now);
  agent_.Gossip(kWaitingTopic, coordinator_.waiting_for());
  lease_.RunLease(now);
  links_.UpdatePeers();
  keys_.FollowKeys();
  const TimeNs partner_due = partner_link_.Step(node_.State(), keys_.own_key());
  requests_.AnswerFinished();
  maintenance_.KeepFailoverSlots(now);
  maintenance_.KeepArchive(now, agent_.state(), lease_.deadline());
  const TimeNs tasks_due = tasks_.Run(node_.State(), task_host_);
  if (const Status ended = removed_members_.Disconnect(node_.cluster(), keys_.list());
      !ended.ok()) {
    ereport(LOG, (errmsg("pgquorum: %s", ended.message().c_str())));
  }
  if (now >= slots_due_) {
    slots_due_ = now + kSlotsInterval;
    maintenance_.ReconcileSlots();
    keys_.WatchCertificates();
    keys_.MaintainKeys();
    agent_.PinUpstream();
    coordinator_.RecordNewAddresses();
  }
  const bool reported = links_.SendReportIfDue(now);
  publisher_.Step(now, reported);
  turn_due_ =
      std::min({now + LookInterval(now), links_.report_due(), agent_.due(), coordinator_.due(),
                publisher_.due(), tasks_due, partner_due, lease_.due(), logins_.due()});
  return turn_due_;
}

// True when something was asked for, so that another look at the facts is due.
bool Node::StepAgent(TimeNs now) {
  node_.Refresh();
  // First: a switchover's caller needs its answer before this server stops.
  requests_.AnswerFinished();
  const bool acted = agent_.StepAgent(now);
  if (agent_.report_now()) {
    links_.ReportNow();
  }
  return acted;
}

// Until the next look at the facts.
TimeNs Node::LookInterval(TimeNs now) {
  // A delayed or fenced standby may wait for hours.
  const bool held =
      server_.facts().apply_delay_ms != 0 || failover::IsFenced(node_.cluster(), node_.self());
  if (((IsCalm(agent_.state()) || held) && Settled()) ||
      node_.cluster().pair().role == failover::PairRole::kDeposed) {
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
  if (!node_.cluster().created() || node_.cluster().recruiting() ||
      !node_.cluster().appointment().settled) {
    return false;
  }
  const failover::LocalFacts& facts = server_.facts();
  bool list_pending =
      facts.pg == failover::PgState::kPrimary &&
      (facts.list_version != node_.cluster().rule().version || !facts.list_confirmed);
  return !list_pending && node_.cluster().PendingRequest() == nullptr &&
         !node_.cluster().pair().switching;
}

}  // namespace pgquorum::consensus
