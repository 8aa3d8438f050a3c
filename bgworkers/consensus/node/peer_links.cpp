#include "pgcommon/pg.h"

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/file_repairs.h"
#include "bgworkers/consensus/node/peer_links.h"

namespace pgquorum::consensus {

using failover::NodeId;
using failover::TimeNs;

namespace {

constexpr failover::TimeNs kProbeAgainAfter = 5000 * failover::kMs;
constexpr int kProbeTimeoutMs = 250;

// A peer that cannot be reached is told of once for each reason, and not oftener than this.
constexpr TimeNs kPeerLogInterval = 10'000 * failover::kMs;

const char* ToText(transport::PeerEventKind kind) {
  switch (kind) {
    case transport::PeerEventKind::kConnected:
      return "connected";
    case transport::PeerEventKind::kDisconnected:
      return "the connection ended";
    case transport::PeerEventKind::kRefused:
      return "nobody listens there";
    case transport::PeerEventKind::kUnreachable:
      break;
  }
  return "not reachable";
}

bool IsStored(const std::string& path, const identity::Peers& peers) {
  const Result<identity::Peers> stored = identity::Load<identity::Peers>(path);
  return stored.ok() && stored.value() == peers;
}

}  // namespace

failover::MemberInfo ReportedInfo(const NodeState& state, const failover::Member& member) {
  failover::MemberInfo info = member.info;
  // However old: each refusal at the former address makes the last report stale.
  const failover::PeerView* peer = state.FindPeer(member.id);
  const failover::NodeReport* report = peer != nullptr && peer->report ? &*peer->report : nullptr;
  if (report == nullptr || report->addresses.raft_host.empty()) {
    return info;
  }
  info.raft_host = report->addresses.raft_host;
  info.raft_port = report->addresses.raft_port;
  if (!info.listen_host.empty()) {  // a witness may have none
    info.listen_host = report->addresses.listen_host;
    info.listen_port = report->addresses.listen_port;
  }
  return info;
}

void PeerLinks::Load() {
  const std::string path = node_.options().state_directory + "/" + identity::kPeersFile;
  Result<identity::Peers> peers = identity::Load<identity::Peers>(path);
  if (peers.ok()) {
    peers_file_ = peers.value();
    node_.peer_transport().SetPeers(PeersToDial(peers_file_));
  } else if (identity::FileExists(path)) {
    NoteFileRepair(path, "it is damaged, and is written anew from the Raft log");
  } else if (!node_.identity().join_addresses.empty()) {  // the first node starts without one
    NoteFileRepair(path, "it is missing, and is written anew from the Raft log");
  }
}

void PeerLinks::OnReport(NodeId from, const std::string& payload, TimeNs now) {
  Result<failover::NodeReport> report = failover::DecodeNodeReport(payload);
  // A member may speak for itself only.
  if (report.ok() && report.value().node == from) {
    failover::PeerView& peer = node_.mutable_peers()[from];
    if (!peer.report || peer.report->addresses != report.value().addresses) {
      peers_index_ = 0;  // UpdatePeers() looks again
    }
    failover::Accept(peer, std::move(report).value(), now);
  }
}

bool PeerLinks::SendReportIfDue(TimeNs now) {
  const bool due = report_now_ || now >= report_due_;
  if (due) {
    SendReport(now);
  }
  return due;
}

void PeerLinks::SendReport(TimeNs now) {
  transport::Urgency urgency =
      report_now_ ? transport::Urgency::kNow : transport::Urgency::kRoutine;
  report_now_ = false;
  report_due_ = now + node_.cluster().settings().heartbeat_interval;
  const failover::PeerView& self = node_.mutable_peers()[node_.self()];
  if (!self.report) {
    return;
  }
  std::string payload = failover::Encode(*self.report);
  for (const auto& [id, member] : node_.cluster().members()) {
    if (id != node_.self()) {
      node_.peer_transport().Send(id.value(), transport::Channel::kReport, payload, urgency);
    }
  }
}

// For people: a wrong certificate or a closed port shows nowhere else.
void PeerLinks::LogPeer(const transport::PeerEvent& event, TimeNs now) {
  PeerLog& told = peer_logs_[NodeId(event.peer)];
  std::string text = ToText(event.kind);
  if (!event.detail.empty()) {
    text += ": " + event.detail;
  }
  bool connected = event.kind == transport::PeerEventKind::kConnected;
  if (text == told.text || (!connected && now - told.at < kPeerLogInterval && told.at != 0)) {
    return;
  }
  told = {text, connected ? 0 : now};
  ereport(LOG, (errmsg("pgquorum: node %s: %s", NameOfPeer(event.peer).c_str(), text.c_str())));
}

// A node that starts alone has applied nothing yet, but knows whom it dials.
std::string PeerLinks::NameOfPeer(uint64_t id) const {
  if (node_.cluster().FindMember(NodeId(id)) == nullptr) {
    for (const identity::Peer& peer : peers_file_.members) {
      if (peer.raft_node_id == id) {
        return peer.name;
      }
    }
  }
  return node_.cluster().NameOf(NodeId(id));
}

void PeerLinks::OnPeerEvent(const transport::PeerEvent& event) {
  NodeId node(event.peer);
  TimeNs now = static_cast<TimeNs>(shmem::BootTimeNs());
  LogPeer(event, now);
  failover::PeerView& peer = node_.mutable_peers()[node];
  switch (event.kind) {
    case transport::PeerEventKind::kConnected:
      peer.Connected();
      // What it missed while it was away it should not wait for.
      report_now_ = true;
      return;
    case transport::PeerEventKind::kDisconnected:
    case transport::PeerEventKind::kUnreachable:
      node_.raft_host().ReportUnreachable(raft::NodeId(event.peer));
      break;
    case transport::PeerEventKind::kRefused:
      // Its kernel answers and nobody listens: the worker, and with it the Raft node, is gone.
      node_.raft_host().ReportPeerDead(raft::NodeId(event.peer));
      break;
  }
  peer.connected = false;
  if (peer.reset_at == 0 && event.kind != transport::PeerEventKind::kUnreachable) {
    peer.reset_at = now;
  }
  // Also later: a server can come back without a worker that could say so.
  if (event.kind != transport::PeerEventKind::kUnreachable &&
      (!peer.listener_refused || now >= probe_due_[node])) {
    probe_due_[node] = now + kProbeAgainAfter;
    ProbePeer(node);
  }
}

// Tells a dead server from a worker that is being restarted: only the postmaster holds the
// listener.
void PeerLinks::ProbePeer(NodeId node) {
  const failover::Member* member = node_.cluster().FindMember(node);
  if (member == nullptr || member->info.listen_host.empty()) {
    return;
  }
  node_.peer_transport().ProbeTcp(
      member->info.listen_host, member->info.listen_port, kProbeTimeoutMs,
      [this, node](transport::ProbeResult result) {
        node_.inbox().Post(Inbox::Kind::kAnswer, [this, node, result] {
          failover::PeerView& peer = node_.mutable_peers()[node];
          peer.listener_refused = !peer.connected && result == transport::ProbeResult::kRefused;
        });
      });
}

std::vector<transport::Peer> PeerLinks::PeersToDial(const identity::Peers& file) const {
  std::vector<transport::Peer> peers;
  for (const identity::Peer& peer : file.members) {
    if (peer.raft_node_id != node_.self().value()) {
      peers.push_back({peer.raft_node_id, peer.name, peer.raft.host, peer.raft.port});
    }
  }
  AddShutOut(peers);
  return peers;
}

// Lost nodes are dialled as long as nobody has taken their place, to tell them when they come back.
void PeerLinks::AddShutOut(std::vector<transport::Peer>& peers) const {
  for (const identity::ForceOrder& order : node_.machine().orders()) {
    for (const identity::Peer& lost : order.lost) {
      bool replaced = std::any_of(peers.begin(), peers.end(), [&lost](const transport::Peer& p) {
        return p.id == lost.raft_node_id || p.name == lost.name ||
               (p.host == lost.raft.host && p.port == lost.raft.port);
      });
      replaced = replaced || lost.name == node_.identity().node_name;
      if (!replaced && peers.size() < transport::kMaxPeers) {
        peers.push_back({lost.raft_node_id, lost.name, lost.raft.host, lost.raft.port});
      }
    }
  }
}

// The file may be newer than the applied state, as after the move of a whole cluster. So it holds
// until the member reports, unless the state is current and the file's address leads nowhere.
identity::Peer PeerLinks::AddressesOf(const failover::Member& member) const {
  const auto view = node_.peers().find(member.id);
  const bool known = view != node_.peers().end();
  const auto stored =
      std::ranges::find(peers_file_.members, member.id.value(), &identity::Peer::raft_node_id);
  if (stored != peers_file_.members.end() && !(known && view->second.report) &&
      (!node_.current() || (known && view->second.connected))) {
    return *stored;
  }
  const failover::MemberInfo info = ReportedInfo(node_.State(), member);
  return {member.id.value(),
          info.name,
          {info.listen_host, info.listen_port},
          {info.raft_host, info.raft_port}};
}

// The transport talks to whom the applied state names; before there is one, to whom the file names.
void PeerLinks::UpdatePeers() {
  if (!node_.cluster().created() || peers_index_ == node_.cluster().applied_index()) {
    return;
  }
  const bool looks_again = std::exchange(peers_index_, node_.cluster().applied_index()) == 0;
  identity::Peers file;
  file.cluster_id = node_.cluster().cluster_id();
  for (const auto& [id, member] : node_.cluster().members()) {
    file.members.push_back(AddressesOf(member));
  }
  failover::PeerViews& views = node_.mutable_peers();
  for (auto peer = views.begin(); peer != views.end();) {
    bool gone = peer->first != node_.self() && !IsPartnerNode(peer->first) &&
                node_.cluster().FindMember(peer->first) == nullptr;
    peer = gone ? views.erase(peer) : std::next(peer);
  }
  const std::string path = node_.options().state_directory + "/" + identity::kPeersFile;
  const bool changed = file != peers_file_;
  if (changed) {
    node_.peer_transport().SetPeers(PeersToDial(file));
    peers_file_ = file;
  } else if (!looks_again || IsStored(path, file)) {
    return;
  }
  const Status saved = identity::Save(path, file);
  if (!saved.ok()) {
    peers_index_ = 0;  // the next turn tries again
  }
  if (!saved.ok() && changed) {
    ereport(LOG, (errmsg("pgquorum: could not save the addresses of the members: %s",
                         saved.message().c_str())));
  }
}

}  // namespace pgquorum::consensus
