// One simulated machine: its PostgreSQL, its Raft node, its files and its worker.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cluster/cluster_machine.h"
#include "cluster/failover/agent.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/lease.h"
#include "cluster/failover/login_prober.h"
#include "cluster/identity/timelines.h"
#include "raftlog/core.h"
#include "raftlog/test/model_disk.h"

namespace pgquorum::failover::sim {

// A WAL record; `row` is the number of the client's row, 0 for everything else.
struct Record {
  Timeline timeline;
  uint64_t end = 0;
  uint64_t uid = 0;
  uint64_t row = 0;
  TimeNs written_at = 0;
};

struct Commit {
  uint64_t row = 0;
  uint64_t lsn = 0;
  bool waiting = false;  // for the synchronous standbys
};

struct Sender {  // a walsender, at the upstream
  std::string name;
  uint64_t connection = 0;
  std::size_t sent = 0;
  uint64_t flushed = 0;
  TimeNs last_arrival = 0;  // keeps the stream in order
};

struct Pg {
  PgState state = PgState::kDown;
  uint64_t life = 0;  // grows at every stop: events of an older life are dropped
  BootId boot;
  std::vector<Record> wal;
  std::size_t durable = 0;          // records
  std::size_t replayed = 0;         // records; a primary has all of them
  std::size_t replayed_before = 0;  // at the last stop: a start replays that far without delay
  uint64_t boot_end = 0;
  Timeline wrote_on;  // what the control file says from a promotion to the next start
  // Standby.
  NodeId upstream;
  Timeline upstream_timeline;
  std::string name;
  uint64_t connection = 0;  // of the running receiver, 0 without
  uint64_t receive_lsn = 0;
  Timeline receive_timeline;
  TimeNs received_at = 0;
  StreamError stream_error = StreamError::kNone;
  bool replays_archive = false;
  // Primary.
  std::map<NodeId, Sender> senders;
  SetSyncList list;
  uint64_t list_lsn = 0;
  Position marker;
  Timeline checkpointed;
  uint64_t checkpoint_tag = 0;
  std::vector<Commit> commits;
  bool disk_full = false;
  std::vector<Record> backup;    // as it was before the last repair
  std::size_t recycled = 0;      // records that it does not have any more
  TimeNs replay_held_until = 0;  // paused, or stopped by a conflict
  bool replay_slow = false;      // ... or so slow that nothing can be done about it
  bool wal_measured = false;     // the worker has read the backlog to its end
  // Shared memory.
  bool gate = false;
  TimeNs deadline = 0;  // the node's own clock
  Admission admission = Admission::kAdministrators;
};

// The shipped Raft core of a node, and the shipped state machine.
struct RaftNode {
  std::unique_ptr<raft::test::ModelDisk> disk;  // survives everything
  // The rest is of one life of the worker.
  std::unique_ptr<consensus::ClusterMachine> machine;
  std::unique_ptr<raft::Core> core;
  bool syncing = false;
  TimeNs last_tick = 0;
  TimeNs leader_since = 0;
  uint64_t applied = 0;
  // Applied what a leader had committed, since the start.
  bool current = false;
  TimeNs read_again = 0;
  uint64_t reverts_handled = 0;
  std::optional<uint64_t> read_index;
};

// What is wrong with a node's PostgreSQL port, without its worker knowing.
enum class Port : uint8_t { kOpen, kBlocked, kDenies, kBusy, kCrowded };

struct Node {
  NodeId id;
  bool witness = false;
  bool up = false;  // the worker runs
  uint64_t life = 0;
  uint64_t worker_id = 0;
  Pg pg;
  RaftNode raft;
  bool delayed = false;         // it joins as an observer, and is slow to replay
  TimeNs promotes_from = 0;     // until then a promotion does not begin
  TimeNs checkpoints_from = 0;  // ... and no checkpoint ends
  bool obstructed = false;      // it listens on an address where nobody looks for it
  Port port = Port::kOpen;
  NodeId blocked_for;  // this one cannot reach the port
  bool left = false;   // the cluster has forgotten it
  TimeNs stalled = 0;  // the last pause of the worker, and when it ended
  TimeNs stalled_at = 0;
  bool stalls_before_grants = false;  // once, when it has asked for its lease
  std::size_t region = 0;
  TimeNs worker_paused_until = 0;
  TimeNs pg_paused_until = 0;
  int64_t drift_ppm = 0;
  TimeNs clock_offset = 0;
  // Durable files.
  Epoch pledge;
  uint32_t apply_delay_ms = 0;
  bool ever_delayed = false;
  uint64_t delay_tag_version = 0;  // of the record that it last obeyed
  uint32_t repair_attempts = 0;
  bool repair_interrupted = false;
  bool repair_running = false;
  bool restored = false;
  bool mark_compared = false;  // in this start: from then on a restored directory is known as one
  identity::Timelines timelines;
  std::string quarantine;
  // Worker.
  std::shared_ptr<const ClusterState> cluster;  // what the policies look at
  std::optional<Agent> agent;
  std::optional<Coordinator> coordinator;
  uint64_t coordinated_term = 0;
  std::string waiting_for;  // the coordinator's last word
  std::optional<LeaseHolder> lease;
  std::optional<LoginProber> prober;
  PeerViews peers;
  std::set<uint64_t> dead_workers;  // of peers, whose connections were reset
  uint64_t sequence = 0;
  NodeReport report;
  bool pump_due = false;
  TimeNs wake_at = kNever;
  TimeNs last_pump = 0;
};

}  // namespace pgquorum::failover::sim
