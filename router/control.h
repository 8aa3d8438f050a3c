// What routers and servers tell each other beside their clients' traffic (README.md).
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/status.h"
#include "router/codec.h"

namespace pgquorum::router {

inline constexpr uint32_t kControlVersion = 1;
// No role can have this name. It is as long as any, because the server overwrites it in place.
inline constexpr char kRouterUser[] =
    "pg_quorum_router_______________________________________________";
static_assert(sizeof kRouterUser == 64);
// The start-up parameter with a ProxyLogin, in hexadecimal.
inline constexpr char kLoginOption[] = "pgquorum.router_login";
// In its place, the application name of a primary that gives a standby shares of its queries.
inline constexpr char kQueryShareName[] = "pgquorum query share";
// SET takes a SessionRestore in hexadecimal, or one of the next two.
inline constexpr char kStateSetting[] = "pgquorum.session_state";
inline constexpr char kLostTransaction[] = "lost";
inline constexpr char kFailedTransaction[] = "failed";  // an error in every release
// The type of the protocol messages that carry the structs below, behind a Topic.
inline constexpr char kControlMessage = 'r';
// Begins the call that stands for one of pgquorum's own statements.
inline constexpr std::string_view kExecutePrefix = "SELECT system.execute(pg_catalog.convert_from(";
// Of the names of prepared statements on pooled backends.
inline constexpr std::string_view kStatementPrefix = "pgquorum_statement_";

enum class Topic : char {
  // On a control connection, from the server.
  kTopology = 'T',
  kNodeStatus = 'N',
  kLocalConfig = 'C',
  // On a control connection, from the router. A request's answer has the same topic.
  kRole = 'R',
  kRule = 'H',
  kCounters = 'M',
  kLog = 'L',
  // From a pooled backend.
  kSessionState = 'S',  // before an idle ReadyForQuery, on change
  kCommit = 'W',        // a WalPosition
  kRedirect = 'X',      // a Workload: where the request belongs, kAuto for the primary
  kDeallocate = 'D',    // a statement's name; empty for all
  kParseContext = 'P',  // before ParameterDescription: a hash of the settings in force
  kSiteCommit = 'K',    // the LSN that the client's consistency token has from now on
  kAwaited = 'A',       // a WalPosition that the client's reads must see, whatever its settings
  kOutcome = 'O',       // outcome.h

  // The rest (session_control.h) is unknown to release 0.2.0. On a control connection:
  kClient = 'c',      // to the server: a ClientEntry, new or changed
  kClientGone = 'g',  // to the server: a client's id
  kSync = 'y',        // to the server, which answers it; or a pooled backend's Question
  kDemand = 'd',      // to the server
  kTerminate = 't',   // to the server: the process id of a pooled backend
  kHorizon = 'z',     // to the server: an xid that vacuum must keep; answered with its WalPosition
  kFollowed = 'u',    // to the server: tables (affinity.h); answered with those of all routers
  kSpread = 'x',      // to its own server: how many more requests it has spread (locality.h)
  kSignal = 's',      // from the server: a Question with a ClientSignal
  kAnswer = 'a',      // to the server, for any Question
  // From a pooled backend.
  kDefaults = 'f',      // at its login; the router answers with the RoleDefaults
  kSequences = 'q',     // the client's sequence values, as bytes that only servers read
  kSeen = 'v',          // SeenCommits
  kBehind = 'b',        // the standby has not reached ClientSwitch::min_position
  kResume = 'r',        // a Resumption, before ReadyForQuery; as a command, its start time
  kChanged = 'm',       // a transaction's first ChangedPages
  kMigrates = 'k',      // the client has changed the schema at an instance
  kOpaque = 'o',        // the request runs a function that may redirect at any row
  kRedirectNode = 'n',  // the id of the only node that can serve the request
  kListen = 'l',        // a Question with a Subscription
  kStatements = 'p',    // a Question with a statement's name; empty for all
  // A command to a pooled backend.
  kSwitch = 'w',
  // On a listener's connection.
  kChannels = 'h',  // a ChannelChange, answered with a QueueState
  kNotification = 'i',
  kSeal = 'e',  // whether the server has stopped all notifications; the router echoes the end
};

enum class Purpose : uint8_t {
  kReadWrite,
  kReadAttempt,  // redirects whatever only the primary can answer
  kReadOnly,     // the read port
  kInstance,     // writes fusion tables on a standby, and redirects the rest
  kControl,
  kAuthenticate,  // runs LDAP, PAM or RADIUS for one client, and ends
  kOutcome,       // finds out whether lost requests have committed
  kListen,        // receives the notifications of one database
};
inline bool IsPooled(Purpose purpose) {
  return purpose < Purpose::kControl;
}
// Its backends refuse every write, so a request can always run again.
inline bool IsReader(Purpose purpose) {
  return purpose == Purpose::kReadAttempt || purpose == Purpose::kReadOnly;
}
// What its backends cannot do goes to the primary.
inline bool Redirects(Purpose purpose) {
  return purpose == Purpose::kReadAttempt || purpose == Purpose::kInstance;
}

// These five are in the order of their settings' values.
enum class Routing : uint8_t { kPrimary, kSplit, kAllInstances };
enum class BalanceMode : uint8_t { kRoundRobin, kLeastConnections, kWeighted, kHealthBased };
enum class Workload : uint8_t { kAuto, kOltp, kOlap };
enum class ReadYourWrites : uint8_t { kSession, kRole, kOff };
enum class Splitting : uint8_t { kDefault, kOn, kOff };
enum class AuthMethod : uint8_t { kRefused, kTrust, kPassword, kMd5, kScram, kExternal };

struct WalPosition {
  uint32_t timeline = 0;
  uint64_t lsn = 0;
  auto operator<=>(const WalPosition&) const = default;  // NOLINT(modernize-use-nullptr)
  static auto Fields(auto& v) { return std::tie(v.timeline, v.lsn); }
};

struct Epoch {
  uint64_t generation = 0;
  uint64_t number = 0;
  auto operator<=>(const Epoch&) const = default;  // NOLINT(modernize-use-nullptr)
  static auto Fields(auto& v) { return std::tie(v.generation, v.number); }
};

// A member that holds data.
struct DataNode {
  uint64_t id = 0;
  std::string name;
  std::string host;
  uint16_t port = 0;
  uint16_t router_port = 0;  // 0: none known
  uint32_t weight = 1;
  int32_t health_score = 0;
  bool failed = false;
  bool out_of_service = false;  // drained or fenced
  bool takes_reads = false;
  bool lags = false;
  bool oltp = false;  // named by a workload policy of this type
  bool olap = false;
  bool routes = true;  // it may run a router
  std::string region = {};
  static auto Fields(auto& v) {
    return std::tie(v.id, v.name, v.host, v.port, v.router_port, v.weight, v.health_score, v.failed,
                    v.out_of_service, v.takes_reads, v.lags, v.oltp, v.olap, v.routes, v.region);
  }
};

// The cluster as one node's consensus worker knows it.
struct Topology {
  Epoch epoch;  // the highest that has begun
  uint64_t applied_index = 0;
  std::vector<DataNode> nodes;
  BalanceMode mode = BalanceMode::kRoundRobin;
  int32_t min_health_score = 0;
  Routing routing = Routing::kPrimary;
  uint32_t pool_size = 1;
  uint32_t max_clients = 1;
  int64_t queue_timeout_ms = 0;
  static auto Fields(auto& v) {
    return std::tie(v.epoch, v.applied_index, v.nodes, v.mode, v.min_health_score, v.routing,
                    v.pool_size, v.max_clients, v.queue_timeout_ms);
  }
};

// One router's part of a server's connections (budget.h).
struct Allowance {
  uint32_t limit = 0;         // of its pooled backends
  bool contended = false;     // somebody needs the place of idle ones
  uint32_t refused_role = 0;  // another router gets no backend at all for this role
  static auto Fields(auto& v) { return std::tie(v.limit, v.contended, v.refused_role); }
};

// What a server says of itself, at least every kHeartbeatMs.
inline constexpr int64_t kHeartbeatMs = 100;
struct NodeStatus {
  uint64_t boot_id = 0;
  bool standby = false;
  bool admits_clients = false;
  bool writable = false;  // in `epoch`
  Epoch epoch;
  bool paused = false;  // a switchover or restart waits for the routers
  WalPosition position;
  uint32_t connection_slots = 0;
  uint64_t vacate = 0;    // rises when idle backends are in a statement's way
  bool instance = false;  // it can write fusion tables
  Appended<Allowance> allowance = {};
  Appended<uint64_t> spread_requests = {};  // by its own router, while standbys coordinate
  // Of a standby: the oldest xid that a routed read needs, or will.
  Appended<uint32_t> horizon = {};
  Appended<bool> replay_waits = {};  // for a routed read; only with `horizon`
  static auto Fields(auto& v) {
    return std::tie(v.boot_id, v.standby, v.admits_clients, v.writable, v.epoch, v.paused,
                    v.position, v.connection_slots, v.vacate, v.instance, v.allowance,
                    v.spread_requests, v.horizon, v.replay_waits);
  }
};

// The server's ssl_* settings, with absolute paths.
struct TlsConfig {
  bool enabled = false;
  std::string cert_file, key_file, ca_file, crl_file, crl_dir, ciphers, curve;
  std::string min_version, max_version;
  bool prefer_server_ciphers = false;
  std::string tls13_ciphers = {};  // empty: those of OpenSSL
  static auto Fields(auto& v) {
    return std::tie(v.enabled, v.cert_file, v.key_file, v.ca_file, v.crl_file, v.crl_dir, v.ciphers,
                    v.curve, v.min_version, v.max_version, v.prefer_server_ciphers,
                    v.tls13_ciphers);
  }
};

// For the node's own router, at its login and after every reload.
struct LocalConfig {
  std::string listen_addresses;
  uint16_t port = 0;
  uint16_t read_port = 0;
  int64_t authentication_timeout_ms = 60'000;
  TlsConfig tls;
  static auto Fields(auto& v) {
    return std::tie(v.listen_addresses, v.port, v.read_port, v.authentication_timeout_ms, v.tls);
  }
};

// What pg_hba.conf judges.
struct ClientInfo {
  std::string user;
  std::string database;
  std::string address;  // numeric
  bool tls = false;
  bool has_certificate = false;  // a verified one
  std::string common_name;
  std::string distinguished_name;
  static auto Fields(auto& v) {
    return std::tie(v.user, v.database, v.address, v.tls, v.has_certificate, v.common_name,
                    v.distinguished_name);
  }
};

struct ProxyLogin {
  uint32_t version = kControlVersion;
  Purpose purpose = Purpose::kControl;
  uint64_t boot_id = 0;  // for which the router has judged the node; 0: any
  uint32_t role_oid = 0;
  uint32_t database_oid = 0;
  ClientInfo client = {};  // kAuthenticate
  Appended<uint64_t> router_node = {};
  static auto Fields(auto& v) {
    return std::tie(v.version, v.purpose, v.boot_id, v.role_oid, v.database_oid, v.client,
                    v.router_node);
  }
};

struct RoleRequest {
  std::string user;
  std::string database;
  std::optional<std::string> password = {};  // to be checked
  static auto Fields(auto& v) { return std::tie(v.user, v.database, v.password); }
};

// One setting of ALTER ROLE or ALTER DATABASE ... SET.
struct RoleDefault {
  int32_t source = 0;      // PostgreSQL's GucSource
  std::string assignment;  // name=value
  bool operator==(const RoleDefault&) const = default;
  static auto Fields(auto& v) { return std::tie(v.source, v.assignment); }
};
using RoleDefaults = Appended<std::vector<RoleDefault>>;

struct RoleAnswer {
  uint32_t role_oid = 0;
  uint32_t database_oid = 0;
  std::string verifier;    // empty: no password is valid
  std::string mock_nonce;  // for the salt of such a role
  bool password_matches = false;
  Status refusal;            // told only after authentication
  uint64_t memberships = 0;  // a hash of the roles that it belongs to
  uint64_t defaults = 0;     // a hash of ALTER ROLE and ALTER DATABASE ... SET
  WalPosition position;
  RoleDefaults default_values = {};
  static auto Fields(auto& v) {
    return std::tie(v.role_oid, v.database_oid, v.verifier, v.mock_nonce, v.password_matches,
                    v.refusal, v.memberships, v.defaults, v.position, v.default_values);
  }
};

struct RuleRequest {
  ClientInfo client;
  uint64_t memberships = 0;
  static auto Fields(auto& v) { return std::tie(v.client, v.memberships); }
};

struct RuleAnswer {
  bool behind = false;  // this node has other memberships than the primary: ask again
  AuthMethod method = AuthMethod::kRefused;
  Status refusal;
  bool certificate_matches = false;  // true also if the rule does not ask for that
  static auto Fields(auto& v) {
    return std::tie(v.behind, v.method, v.refusal, v.certificate_matches);
  }
};

struct SessionExtras {
  std::string custom_names;  // of the custom settings that exist for the client, each terminated
  bool replay = false;       // pgquorum.router_replay
  bool operator==(const SessionExtras&) const = default;
  static auto Fields(auto& v) { return std::tie(v.custom_names, v.replay); }
};

struct SessionState {
  std::string settings;         // name and value of each that the session has set, both terminated
  std::string pin;              // why the client must keep this backend; empty: it need not
  bool pin_is_setting = false;  // then it moves with the settings, to a backend of the primary
  bool used_sequences = false;
  bool read_from_leader = false;
  ReadYourWrites read_your_writes = ReadYourWrites::kSession;
  Workload workload = Workload::kAuto;
  Splitting splitting = Splitting::kDefault;
  int64_t idle_timeout_ms = 0;
  Appended<SessionExtras> extras = {};
  bool operator==(const SessionState&) const = default;
  static auto Fields(auto& v) {
    return std::tie(v.settings, v.pin, v.pin_is_setting, v.used_sequences, v.read_from_leader,
                    v.read_your_writes, v.workload, v.splitting, v.idle_timeout_ms, v.extras);
  }
};

// In place of a ClientSwitch, if the router or the server is of release 0.2.0.
struct SessionRestore {
  std::string settings;
  std::optional<std::string> application_name;
  bool keep_sequences = false;
  static auto Fields(auto& v) { return std::tie(v.settings, v.application_name, v.keep_sequences); }
};

struct NodeCounters {
  std::string name;
  uint64_t backends = 0;
  uint64_t write_transactions = 0;
  uint64_t read_transactions = 0;
  static auto Fields(auto& v) {
    return std::tie(v.name, v.backends, v.write_transactions, v.read_transactions);
  }
};

struct Counters {
  bool listening = false;
  uint64_t clients = 0;
  uint64_t max_clients = 0;
  uint64_t waiting = 0;
  uint64_t pinned = 0;
  uint64_t pending_logins = 0;
  uint64_t logins = 0;
  uint64_t failed_logins = 0;
  uint64_t queue_timeouts = 0;
  uint64_t redirects = 0;
  uint64_t lost_transactions = 0;
  std::vector<NodeCounters> nodes;
  static auto Fields(auto& v) {
    return std::tie(v.listening, v.clients, v.max_clients, v.waiting, v.pinned, v.pending_logins,
                    v.logins, v.failed_logins, v.queue_timeouts, v.redirects, v.lost_transactions,
                    v.nodes);
  }
};

// The rows of a view, as text; an empty cell is NULL.
using Rows = std::vector<std::vector<std::string>>;

// In the abstract namespace. The router answers there for its views, and to its successor.
inline std::string StatusSocketName(uint64_t cluster_id, uint64_t node_id) {
  return "@pgquorum-router-" + std::to_string(cluster_id) + "-" + std::to_string(node_id);
}

template <typename T>
std::string ControlBody(Topic topic, const T& value) {
  return static_cast<char>(topic) + Encode(value);
}

}  // namespace pgquorum::router

#include "base/pure.h"
