// Shared memory between the consensus worker and the backends that serve routers.
#pragma once

#include "router/session_control.h"
#include "pgcommon/seqlock.h"

#include "pgcommon/pg.h"

#include <atomic>
#include <span>

namespace pgquorum::shared {

// A struct of router/control.h, encoded.
class EncodedCell {
 public:
  // One writer at a time. What does not fit is published as empty.
  void Publish(std::string_view bytes);
  std::string Read() const;
  uint64_t sequence() const { return cell_.sequence(); }

 private:
  struct Bytes {
    uint32_t size;
    char data[12'284];
  };

  SeqLocked<Bytes> cell_;
};

enum class RouterSession : uint32_t { kPooled, kControl, kOwnControl, kListener };

// Where a process gets a router's answer (extension/router/router_questions.h).
struct RouterMailbox {
  std::atomic<uint64_t> ticket;  // that it awaits, or a state of the delivery
  std::atomic<uint64_t> signal;  // that a control session has yet to pass on
  uint32_t size;
  uint32_t segment;  // holds an answer that is longer than `bytes`
  char bytes[488];
};

using FollowedTables = std::array<uint32_t, router::kMaxFollowedTables>;  // filled up with 0

// One for each PGPROC.
struct RouterSlot {
  // Of a router's session, valid while the process has this id.
  std::atomic<int32_t> pid;
  std::atomic<RouterSession> kind;
  std::atomic<uint64_t> router_node;   // 0: a router of release 0.2.0
  std::atomic<uint32_t> client;        // kPooled: the last one
  std::atomic<uint64_t> lease;         // kPooled: as in ClientSwitch
  bool client_tls;                     // kPooled, for the process itself
  std::atomic<bool> pinned;            // kPooled
  std::atomic<bool> holds_replay;      // kPooled: replay waits for its transactions
  std::atomic<bool> sealed;            // kListener
  std::atomic<uint32_t> directory;     // control: the segment that lists the router's clients
  SeqLocked<router::Demand> demand;    // control
  SeqLocked<FollowedTables> followed;  // control

  // Of any process.
  std::atomic<uint64_t> commit_from;  // its commit, not visible yet, lies behind this LSN; 0: none
  RouterMailbox mailbox;
};

struct RouterMemory {
  EncodedCell topology;  // by the consensus worker
  EncodedCell counters;  // by the control session of the node's own router
  // A pooled backend takes its slot before it reads this; the worker sets it before it counts them.
  std::atomic<bool> paused;
  std::atomic<uint64_t> vacate;
  std::atomic<double> olap_cost_threshold;  // 0: no plan is too costly for this node
  std::atomic<uint64_t> refused_ns;         // when a login last failed for want of a connection
  std::atomic<uint32_t> tickets;
  std::atomic<bool> has_had_clients;
  std::atomic<bool> spreads_writes;        // query_routing is all_instances
  std::atomic<uint64_t> spread_requests;   // as in NodeStatus
  std::atomic<uint32_t> replay_held_by;    // the client whose read replay waits for; 0: none
  std::atomic<int64_t> replay_held_since;  // when that WAL arrived
  std::atomic<bool> login_needs_replay;    // since that wait began
  // Of commits that become visible before they are flushed: those under way, and the last end.
  std::atomic<uint32_t> async_commits;
  std::atomic<uint64_t> async_commit_end;
  std::atomic<uint64_t> notifying_commits;
  std::atomic<uint64_t> first_notify_ns;
  std::atomic<bool> sealing;  // a switchover has stopped all notifications
  uint64_t sender_nonce;      // keeps clients from naming a notification's sender
};

}  // namespace pgquorum::shared

namespace pgquorum::shmem {

std::size_t RouterMemorySize();

// All attach on first use, which takes a lightweight lock and so needs a PGPROC.
shared::RouterMemory& RouterMemory();
// By PGPROC number.
std::span<shared::RouterSlot> RouterSlots();
shared::RouterSlot& OwnRouterSlot();
// Whether a router's session holds it.
bool IsTaken(const shared::RouterSlot& slot);
void TakeRouterSlot(shared::RouterSession kind, uint64_t router_node);
// PGPROC numbers.
std::vector<uint32_t> RouterSessions(shared::RouterSession kind);
// They, and the listeners, send what has changed.
void WakeControlSessions();

}  // namespace pgquorum::shmem
