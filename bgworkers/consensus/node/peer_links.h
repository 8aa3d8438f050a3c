// Whom this node dials, what the transport notices about them, and the reports that nodes exchange
// outside the Raft log.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "bgworkers/consensus/node/runtime.h"
#include "cluster/identity/peers.h"

namespace pgquorum::consensus {

// A node whose address was changed (pgquorum node set-address) says so in its reports, which it can
// still send. Its peers dial it there at once, and the Raft leader updates its member entry.
failover::MemberInfo ReportedInfo(const NodeState& state, const failover::Member& member);

class PeerLinks {
 public:
  explicit PeerLinks(NodeRuntime& node) : node_(node) {}

  // Before the transport starts: dials whom the state directory names.
  void Load();
  void UpdatePeers();
  // The members as last saved; known before any entry is applied.
  const identity::Peers& saved() const { return peers_file_; }
  // Those, and the nodes that a forced quorum has shut out.
  std::vector<transport::Peer> Dialed() const { return PeersToDial(peers_file_); }

  void OnPeerEvent(const transport::PeerEvent& event);
  void OnReport(failover::NodeId from, const std::string& payload, failover::TimeNs now);

  // Something happened that the others must hear of at once.
  void ReportNow() { report_now_ = true; }
  // True if it was time for a report.
  bool SendReportIfDue(failover::TimeNs now);
  failover::TimeNs report_due() const { return report_due_; }

 private:
  struct PeerLog {
    std::string text;
    failover::TimeNs at = 0;
  };

  void SendReport(failover::TimeNs now);
  void LogPeer(const transport::PeerEvent& event, failover::TimeNs now);
  std::string NameOfPeer(uint64_t id) const;
  void ProbePeer(failover::NodeId node);
  std::vector<transport::Peer> PeersToDial(const identity::Peers& file) const;
  identity::Peer AddressesOf(const failover::Member& member) const;
  void AddShutOut(std::vector<transport::Peer>& peers) const;

  NodeRuntime& node_;
  identity::Peers peers_file_;
  uint64_t peers_index_ = 0;  // the applied index that UpdatePeers() has seen
  std::map<failover::NodeId, PeerLog> peer_logs_;
  std::map<failover::NodeId, failover::TimeNs> probe_due_;
  failover::TimeNs report_due_ = 0;
  bool report_now_ = false;
};

}  // namespace pgquorum::consensus
