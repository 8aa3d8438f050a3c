// The other members as one service sees them: a session with each, the Lamport clock on every
// envelope, and the exchange of PeerStatus, which ends the waits in ServiceShared.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/membership.h"
#include "cachefusion/service/envelope.h"
#include "cachefusion/service/send_queue.h"
#include "cachefusion/session/session.h"

namespace pgquorum::fusion {

class Network {
 public:
  virtual ~Network() = default;
  // Never waits; may drop. Returns how many bytes it has become.
  virtual std::size_t Send(InstanceId to, std::string_view datagram) = 0;
  // What was sent may wait for this, to travel together.
  virtual void Flush() = 0;
  // Enough waits for the peer already. The service gets a turn when that changes.
  virtual bool IsCongested(InstanceId /*to*/) { return false; }
};

// What the server tells the service about itself.
struct LocalStatus {
  uint64_t horizon = 0;
  uint64_t oldest_transaction = 0;
  uint32_t timeline = 0;
  uint64_t wal = 0;  // replayed; on a primary, flushed
};

struct PeerOptions {
  uint64_t heartbeat_ticks = 1;
  std::size_t max_datagram_bytes = 65'536;  // at least 1024
};

class Peers {
 public:
  Peers(InstanceId self, Incarnation life, ServiceMemory memory, std::atomic<uint64_t>& clock,
        Network& network, Waits& waits)
      : self_(self),
        life_(life),
        memory_(memory),
        clock_(clock),
        network_(network),
        waits_(waits) {}

  void NewMembership(const Membership& membership);
  void Send(InstanceId to, EnvelopeKind kind, uint64_t id, std::string body);
  // The envelopes that have become deliverable, without those of kStatus.
  Result<std::vector<Envelope>> Receive(InstanceId from, std::string_view datagram);
  void Flush();
  void Reconnected(InstanceId peer);
  // Sends each peer the status if it waits for it, and publishes what all have reported.
  void Exchange(const LocalStatus& local);
  void Tick();
  void SetOptions(const PeerOptions& options) { options_ = options; }
  // Sends this instance's load with the heartbeats, and passes on what the others have sent.
  void ShareLoads(Affinity& affinity, InstanceSet masters);

  InstanceSet others() const { return others_; }
  // The peer that owns the catalogs; 0: none is known.
  InstanceId CatalogOwner() const;
  // The primary waits for this instance to replay further.
  bool ReplayIsAwaited(const LocalStatus& local) const;
  // For how many ticks the peer has acknowledged nothing that it was sent.
  uint64_t SilentTicks(InstanceId peer) const;
  // For how many ticks this instance has waited for the peer's replay, which has not moved.
  uint64_t ReplayStalledTicks(InstanceId peer) const;

 private:
  struct Peer {
    Incarnation life;
    Session session;
    PeerStatus heard = {};
    PeerStatus told = {};
    bool heartbeat_due = true;
    uint64_t changes_at_join = 0;  // it is admitted when these catalog changes have ended
    uint64_t replay_stalled_ticks = 0;
    std::string parts = {};  // of the envelope that is arriving
    SendQueue queue = {};    // bounded like the session: a peer that takes nothing is evicted
  };

  void SendNow(Session& session, Envelope envelope);
  void Transmit(const std::vector<Datagram>& datagrams);
  static Status Reassemble(Peer& peer, Envelope& envelope);
  void Hear(Peer& peer, const PeerStatus& status);
  PeerStatus StatusFor(const Peer& peer, const LocalStatus& local) const;
  uint64_t EndedUpTo(const std::atomic<uint64_t>& last,
                     std::atomic<uint64_t> ServiceSlot::*bound) const;
  uint64_t ReplayedBy(const Peer& peer) const;
  void Publish();

  InstanceId self_;
  Incarnation life_;
  ServiceMemory memory_;
  std::atomic<uint64_t>& clock_;
  Network& network_;
  Waits& waits_;
  Epoch epoch_;
  InstanceSet others_;
  uint32_t timeline_ = 0;
  std::map<InstanceId, Peer> peers_;
  PeerOptions options_;
  MasterLoad load_;
  uint64_t ticks_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
