// The part of control.h that makes a pooled backend one client's session. A server of release 0.2.0
// gets none of it: it has no NodeStatus::allowance and no SessionState::extras.
//
// A *command* reaches a pooled backend as CopyData behind a Close, and has no response. A backend's
// *question* is answered on the control connection, because requests may be queued on its own.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "router/control.h"

namespace pgquorum::router {

// A client's id is its process id. It is above that of every real process.
inline constexpr unsigned kClientSerialBits = 24;
inline bool IsClientId(int32_t pid) {
  return pid >= (1 << kClientSerialBits);
}

enum class ClientActivity : uint8_t { kIdle, kActive, kInTransaction, kFailed };
inline const char* NameOf(ClientActivity activity) {
  constexpr std::array kNames = {"idle", "active", "idle in transaction",
                                 "idle in transaction (aborted)"};
  return kNames[static_cast<std::size_t>(activity) % kNames.size()];
}

struct ClientEntry {
  uint32_t id = 0;
  uint32_t role_oid = 0;
  uint32_t database_oid = 0;
  std::string application_name;
  std::string address;
  uint16_t port = 0;
  bool tls = false;
  int64_t age_ms = 0;
  ClientActivity activity = ClientActivity::kIdle;  // outside the node that is told
  static auto Fields(auto& v) {
    return std::tie(v.id, v.role_oid, v.database_oid, v.application_name, v.address, v.port, v.tls,
                    v.age_ms, v.activity);
  }
};

// The backend serves this client from now on.
struct ClientSwitch {
  uint32_t id = 0;
  uint64_t lease = 0;  // rises with each of the router's leases
  std::string address;
  uint16_t port = 0;
  bool tls = false;
  std::optional<std::string> application_name;
  std::optional<std::string> settings;  // empty: the backend has the same
  std::string custom_names;
  std::string sequences;
  std::vector<std::string> channels;
  uint64_t site_commit = 0;
  // The commits up to here must be visible before the request runs.
  WalPosition min_position;     // on a standby
  WalPosition seen_on_standby;  // on the primary
  bool in_transaction = false;  // the router's next request reopens it
  static auto Fields(auto& v) {
    return std::tie(v.id, v.lease, v.address, v.port, v.tls, v.application_name, v.settings,
                    v.custom_names, v.sequences, v.channels, v.site_commit, v.min_position,
                    v.seen_on_standby, v.in_transaction);
  }
};

// Behind every commit that the client may have seen.
struct SeenCommits {
  WalPosition position;
  bool on_standby = false;
  static auto Fields(auto& v) { return std::tie(v.position, v.on_standby); }
};

// How an open transaction goes on at another backend.
struct Resumption {
  std::string sql = {};      // empty: it cannot
  int64_t started_at = 0;    // now(), as PostgreSQL counts; 0: the client has not seen it
  bool only_to_end = false;  // it has a snapshot, which stays behind
  bool has_portal = false;   // the unnamed one is bound, and would stay behind too
  int64_t idle_timeout_ms = 0;
  std::string custom_names = {};  // of a failed transaction, whose `sql` does not create them
  static auto Fields(auto& v) {
    return std::tie(v.sql, v.started_at, v.only_to_end, v.has_portal, v.idle_timeout_ms,
                    v.custom_names);
  }

  bool possible() const { return !sql.empty() && !only_to_end; }
};

template <typename T>
struct Question {
  uint64_t ticket = 0;
  T subject = {};
  static auto Fields(auto& v) { return std::tie(v.ticket, v.subject); }
};

struct Answer {
  uint64_t ticket = 0;
  Status error = {};
  std::string value = {};
  static auto Fields(auto& v) { return std::tie(v.ticket, v.error, v.value); }
};

// Answered once it has taken effect.
struct ClientSignal {
  uint32_t id = 0;
  bool terminate = false;
  static auto Fields(auto& v) { return std::tie(v.id, v.terminate); }
};

// Begins a Topic::kSequences that adds to the earlier ones. Any other replaces them.
inline constexpr char kAppendedSequences = '+';

// Topic::kParseContext.
struct ParseContext {
  uint64_t settings = 0;
  Appended<int64_t> time = {};
  Appended<int32_t> encoding = {};  // the client's
  Appended<bool> standard_strings = {};
  static auto Fields(auto& v) {
    return std::tie(v.settings, v.time, v.encoding, v.standard_strings);
  }
};

// The answer to Topic::kStatements lists these. Texts are in the client's encoding.
struct NamedStatement {
  std::string name;
  std::string server_name;
  std::string sql;
  std::vector<uint32_t> parameter_types;
  std::optional<std::vector<uint32_t>> result_types;
  int64_t prepared_at = 0;
  static auto Fields(auto& v) {
    return std::tie(v.name, v.server_name, v.sql, v.parameter_types, v.result_types, v.prepared_at);
  }
};

// A fusion page in which a transaction has updated or deleted a row.
struct ChangedPage {
  uint32_t table = 0;  // a hash, never 0
  uint32_t block = 0;
  bool operator==(const ChangedPage&) const = default;
  static auto Fields(auto& v) { return std::tie(v.table, v.block); }
};
// Of one router. Further ones get their instances by hash alone.
inline constexpr std::size_t kMaxFollowedTables = 32;

// What a router needs from a server.
struct Demand {
  bool waits = false;              // clients wait for a backend that the server has no room for
  uint32_t refused_role = 0;       // of a pool that a connection limit leaves empty
  bool listens_elsewhere = false;  // its listeners would move here after a switchover
  bool operator==(const Demand&) const = default;
  static auto Fields(auto& v) { return std::tie(v.waits, v.refused_role, v.listens_elsewhere); }
};

// Answered once the router has every earlier notification, and will get every later one.
struct Subscription {
  std::vector<std::string> channels;
  int32_t encoding = 0;    // the client's
  bool committed = false;  // otherwise its transaction may still fail
  static auto Fields(auto& v) { return std::tie(v.channels, v.encoding, v.committed); }
};

struct ChannelChange {
  std::vector<std::string> listen = {};
  std::vector<std::string> unlisten = {};
  std::vector<int32_t> encodings = {};
  static auto Fields(auto& v) { return std::tie(v.listen, v.unlisten, v.encodings); }
};

struct QueueState {
  bool used = true;  // something was notified between the server's start and the first LISTEN
  Epoch epoch;
  static auto Fields(auto& v) { return std::tie(v.used, v.epoch); }
};

struct Notification {
  struct Conversion {
    int32_t encoding = 0;
    std::string text;  // empty: that encoding lacks a character
    static auto Fields(auto& v) { return std::tie(v.encoding, v.text); }
  };
  uint32_t sender = 0;
  std::string text;                     // channel and payload, each terminated
  std::vector<Conversion> conversions;  // where the text differs
  static auto Fields(auto& v) { return std::tie(v.sender, v.text, v.conversions); }
};

// A router trusts a seal for this long. A server that cannot revoke one keeps it for longer.
inline constexpr int64_t kSealLeaseMs = 20'000;

}  // namespace pgquorum::router

#include "base/pure.h"
