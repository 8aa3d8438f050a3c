// The interconnect: one TLS connection to each other member, dialed by the younger life. It runs in
// the service's own thread and never waits; a datagram is its length (u32) and its bytes. The
// length's highest bit says that they are an LZ4 block.
#pragma once

#include <poll.h>

#include <functional>
#include <list>
#include <string>
#include <vector>

#include "base/storage/unique_fd.h"
#include "cachefusion/service/peers.h"
#include "extension/fusion/instance/life_key.h"

namespace pgquorum::fusion::server {

class Links final : public Network {
 public:
  struct Peer {
    RosterEntry entry;
    std::string host;
  };
  struct Handlers {
    std::function<void()> awoke;  // before the others
    std::function<void(InstanceId)> connected;
    std::function<void(InstanceId, std::string_view)> received;
  };

  ~Links() override;

  // Port 0 takes a free one.
  Status Listen(const std::string& host, uint16_t port);
  uint16_t port() const { return port_; }
  // Listen() has failed because another program has the port.
  bool port_taken() const { return port_taken_; }
  const KeyDigest& key() const { return key_.digest(); }

  // Ends the connections of all others.
  void SetPeers(Incarnation self, std::vector<Peer> peers);
  bool AllConnected() const;
  // Dials where a connection is missing, and ends handshakes that take too long.
  void Tick();

  void SetCompression(bool on) { compresses_ = on; }
  std::size_t Send(InstanceId to, std::string_view datagram) override;
  void Flush() override;
  bool IsCongested(InstanceId to) override;
  // Waits for one of the connections, or of `others`, and handles what the connections have.
  void Poll(std::vector<pollfd>& others, int timeout_ms, const Handlers& handlers);

 private:
  struct Link {
    int fd = -1;
    SslPointer ssl;
    InstanceId peer = {};  // of an accepted one, unknown until the handshake ends
    KeyDigest key = {};
    bool open = false;
    bool broken = false;
    bool wants_write = false;
    uint64_t age_ticks = 0;
    std::string input = {};
    std::string output = {};
    std::size_t written = 0;  // of the output
  };

  void Add(int fd, const Peer* dialed);
  void Dial(const Peer& peer);
  void Handshake(Link& link, const Handlers& handlers);
  static void Read(Link& link, const Handlers& handlers);
  static void Write(Link& link);
  void DropBroken();

  LifeKey key_;
  std::vector<UniqueFd> listeners_;
  uint16_t port_ = 0;
  bool port_taken_ = false;
  bool compresses_ = false;
  Incarnation self_;
  std::vector<Peer> peers_;
  std::list<Link> links_;
};

}  // namespace pgquorum::fusion::server
