// What belongs to an authenticated client, whichever backend serves it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "router/client_state.h"
#include "router/exchange.h"
#include "router/placement.h"

namespace pgquorum::router {

struct SessionStart {
  std::unique_ptr<Socket> socket;  // null in kClosed
  std::shared_ptr<Identity> identity;
  std::optional<std::string> application_name;
  bool read_port = false;
  WalPosition position;  // of the primary at the login
  uint32_t pid = 0;      // its id, and with `secret` its cancel key
  uint32_t secret = 0;
};

struct Client : SessionStart {
  Client(Context& context, SessionStart start)
      : SessionStart(std::move(start)),
        placement(context, identity, read_port, position),
        started_ms(context.platform.NowMs()),
        active_ms(started_ms) {
    const PeerInfo peer = socket->Peer();
    address = peer.address.substr(0, peer.address.find('%'));  // type inet has no zones
    port = peer.port;
    tls = peer.tls;
  }

  // Makes the backend its session.
  void MoveTo(Backend& backend, Exchange& exchange, uint64_t lease);
  // Takes in a backend's report about what it carries. False: that has another topic.
  bool Note(Topic topic, std::string_view report, Backend& backend);

  std::string address;
  uint16_t port = 0;
  bool tls = false;
  bool cancelled = false;  // while its request was between two backends
  ClientState state;
  Placement placement;
  MessageBuffer input;
  int64_t started_ms;
  int64_t active_ms;     // when it began to wait, or became idle
  int64_t ready_ms = 0;  // of its last ReadyForQuery
  uint64_t last_lease = 0;
  int64_t escapes_until_ms = 0;  // until then, it is expected to escape again
  // It has lost state, and gets this error as soon as no request of its is in doubt.
  std::unique_ptr<Status> loss;

  // The state that it carries from one backend to the next.
  ClientStatements statements;
  ReportedParameters parameters;                 // as told to it; null before the greeting
  std::shared_ptr<const SessionState> reported;  // as of its last transaction
  std::string sequences;
  std::vector<std::string> channels;
  uint64_t site_commit = 0;
  Resumption resumption;  // as of its last ReadyForQuery
};

}  // namespace pgquorum::router

#include "base/pure.h"
