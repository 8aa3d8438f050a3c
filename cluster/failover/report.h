// What the nodes tell each other outside the Raft log: facts, never decisions. A report is sent to
// every peer at each heartbeat and at once after a change that matters (Action ReportNow); only the
// newest of a peer counts.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/ids.h"

namespace pgquorum::failover {

enum class PgState : uint8_t {
  kDown = 0,      // a witness, or the server is not up
  kStarting = 1,  // not consistent yet
  kStandby = 2,   // in recovery, consistent
  kPromoting = 3,
  kPrimary = 4,  // not in recovery
  kStopping = 5,
};
const char* ToString(PgState state);

// Why a node cannot stream from the primary as it is.
enum class Repair : uint8_t {
  kNone = 0,
  kNeedsRewind = 1,
  kNeedsReclone = 2,
  kRunning = 3,      // rewind or re-clone is being carried out
  kQuarantined = 4,  // closed until an administrator acts; NodeReport::detail says why
};
const char* ToString(Repair repair);

// What keeps a running server from taking over.
struct Readiness {
  bool receiver_connecting = false;  // a WAL receiver runs, but no upstream sends to it
  bool replay_paused = false;
  std::string obstacle;         // why it would be of no use as the primary; empty: nothing
  uint16_t port = 0;            // that it listens on, which may differ from its member entry
  bool replay_delayed = false;  // replay waits for the apply delay; no receiver starts meanwhile
  bool operator==(const Readiness&) const = default;
};

// One of PostgreSQL's parameters on one node.
struct ParameterState {
  std::string name;
  std::string setting;     // in force, as in pg_settings
  std::string configured;  // in the node's configuration files
  std::string problem;     // why the cluster's value does not apply here
  bool pending_restart = false;
  bool operator==(const ParameterState&) const = default;
};

struct ParameterReport {
  uint64_t applied_index = 0;    // the server has read what the Raft log held up to here
  std::vector<uint32_t> limits;  // in force, in the order of cluster/policy/standby_limits.h
  std::vector<ParameterState> states;
  bool operator==(const ParameterReport&) const = default;
};

// Where the node is by its identity file. Its member entry follows.
struct Addresses {
  std::string listen_host;
  uint16_t listen_port = 0;
  std::string raft_host;
  uint16_t raft_port = 0;
  bool operator==(const Addresses&) const = default;
};

// recovery_point.h; empty unless ha_mode is multi_region.
struct RecoveryPoint {
  struct Probe {
    BootId boot;
    TimeNs at = 0;  // the standby's clock
    bool operator==(const Probe&) const = default;
  };
  Probe probe;
  std::map<NodeId, Probe> echoes;  // primary only
  Timeline timeline;               // of the primary that echoed; zero: nothing is known
  TimeNs age = 0;                  // until now, or until the node saw that primary revoked
  bool operator==(const RecoveryPoint&) const = default;
};

enum class LoginOutcome : uint8_t {
  kAccepted = 0,
  kBusy = 1,          // no verdict: the server is slow or full, or a catalog is in the way
  kClientDenied = 2,  // authentication refuses a client, but not a standby
  kDenied = 3,        // it refuses a standby
  kUnreachable = 4,   // no connection, no TLS, or the server accepts nobody
};

// One member's last attempt to log in to another at its real address (login_prober.h).
struct Login {
  BootId boot;  // of the other
  LoginOutcome outcome = LoginOutcome::kAccepted;
  bool lasting = false;  // health_check_failures attempts in a row have failed
  bool proof = false;    // made in both ways, and begun since a successor is looked for
  std::string error;
  bool operator==(const Login&) const = default;
};

struct Logins {
  std::map<NodeId, Login> last;
  bool crowded = false;  // connections queue up at the reporting node's own port
  bool operator==(const Logins&) const = default;
};

struct NodeReport {
  NodeId node;
  BootId boot;
  uint64_t sequence = 0;  // grows within one life of the worker
  uint64_t worker = 0;    // random per life of the worker: a new one restarts `sequence`
  PgState pg = PgState::kDown;
  Repair repair = Repair::kNone;
  Epoch known_epoch;           // highest applied, revokes included
  uint64_t applied_index = 0;  // of the Raft log

  // Durable promise; `pledge_position` is set only when the pledge for this epoch is on disk, the
  // receiver has stopped and the end of the WAL is known: it counts only *effective* history
  // (assigned timelines).
  Epoch pledge_epoch;
  std::optional<Position> pledge_position;

  // Wishes.
  bool wants_resume = false;
  bool wants_step_down = false;

  // The local history; `history.end` is the flushed end on a primary. On a standby it is the
  // replay end, or the end of the WAL on disk where it has a backlog.
  History history;
  // Of this boot only (a restart resets PostgreSQL's value to the start of a segment).
  bool receiver_running = false;
  NodeId upstream;             // whom the configuration in force names
  Timeline upstream_timeline;  // ... and for which appointment
  Timeline receive_timeline;
  Lsn receive_lsn;              // flushed
  uint32_t receive_age_ms = 0;  // since WAL (not a keepalive) last arrived
  Lsn replay_lsn;
  uint32_t replay_lag_ms = 0;

  // Primary only.
  Position marker;        // end of the barrier record of this boot, flushed; zero before
  Timeline checkpointed;  // the last timeline with a checkpoint after its promotion
  Epoch list_epoch;       // rule whose list is in force everywhere ...
  uint64_t list_version = 0;
  bool list_confirmed = false;  // ... and g members flushed past an LSN read after that
  bool gate_open = false;
  RequestId
      drained;      // switchover request whose drain is complete: gate closed, no commit in flight
  Lsn drained_lsn;  // ... up to here

  // Health.
  bool listener_ok = true;
  bool wal_writable = true;
  bool clients_admitted = false;
  uint32_t stalled_ms = 0;  // the longest pause of this worker's loop in the last second
  uint32_t connections = 0;
  uint64_t uptime_s = 0;
  std::string state;   // the agent's state, for people
  std::string detail;  // one line, for people

  // The newest id that a history file of the node has; an assigned timeline must be above it.
  Timeline newest_timeline;
  // The oldest WAL that the node can still send: a standby that needs older must be cloned.
  Lsn wal_floor;
  std::string warning;  // what will be a failure if nobody acts, for people

  // Appended later: a node of an older version does not send them.
  bool whole = false;  // the data directory can pledge: no repair was interrupted, none restored
  std::optional<bool> pending_restart;  // a changed parameter is in force only after a restart
  uint32_t feature_level = 0;           // feature_level.h
  Readiness readiness;
  ParameterReport parameters;
  Addresses addresses;
  std::map<std::string, std::string> gossip;  // by topic; no automatic failover reads it
  RecoveryPoint recovery_point;
  bool saw_writer = false;       // its cluster took commits within kPairMemory (partner_status.h)
  std::optional<Logins> logins;  // none from a release that makes no logins
  // Standby: a record that it has, and that an appointed primary wrote. Zero: none is certain.
  Position received_record;
  bool backlog = false;  // it knows where its WAL ends, but has not replayed that far
  // Clients may have read commits here that no other node has (LocalFacts::readable_timeline).
  bool was_read = false;

  bool operator==(const NodeReport&) const = default;
};

std::string Encode(const NodeReport& report);
// 22P03 for malformed bytes, 0A000 for an unknown version. Fields that a newer minor version
// appends are ignored.
Result<NodeReport> DecodeNodeReport(std::string_view bytes);

struct PartnerStatus;

// A peer as this node sees it.
struct PeerView {
  std::optional<NodeReport> report;
  TimeNs received_at = 0;  // of the report, this node's clock
  bool connected = false;
  // The stream was reset or refused at that time and no report has come since; 0 = not so. (A
  // worker that has just connected has said nothing yet of the server that it belongs to.)
  TimeNs reset_at = 0;
  // After the reset, connecting to its PostgreSQL port was refused: the postmaster is gone.
  bool listener_refused = false;
  // Of a node of the other cluster of a pair: what came with its report.
  std::shared_ptr<const PartnerStatus> partner = {};
  TimeNs grace =
      0;  // by how much health_check_interval prolongs the time until it counts as silent

  TimeNs Age(TimeNs now) const { return report ? now - received_at : kNever; }

  void Connected() {
    connected = true;
    listener_refused = false;
  }
};
using PeerViews = std::map<NodeId, PeerView>;

// Stores `report` unless it is older than the one already there; returns whether it did.
bool Accept(PeerView& peer, NodeReport report, TimeNs now);

}  // namespace pgquorum::failover

#include "base/pure.h"
