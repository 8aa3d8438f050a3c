// What the gateway knows about its server and its cluster when a request arrives.
//
// Times named *_us are microseconds since 1970. 0 and the empty text mean "unknown".
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "monitoring/http/rows.h"

#include "router/control.h"

namespace pgquorum::http {

enum class Role { kUnknown, kPrimary, kStandby, kWitness, kObserver };
enum class Health { kUnknown, kHealthy, kDegraded, kFailed, kFenced, kDrained };

// A member as its last report describes it.
struct Member {
  std::string name;
  std::string host;
  uint32_t port = 0;
  Role role = Role::kUnknown;
  Health health = Health::kUnknown;
  std::string reason;  // why it is not healthy
  std::optional<int32_t> health_score;
  bool synchronous = false;  // its acknowledgements count for commits
  bool streaming = false;
  bool pending_restart = false;
  bool follows_partner = false;  // it streams from the other cluster of a pair
  std::string upstream;
  std::string application_name;
  uint32_t timeline = 0;
  uint64_t flush_lsn = 0;
  uint64_t replay_lsn = 0;
  std::optional<int64_t> lag_ms;

  // From kMembersView.
  bool has_details = false;
  std::string url;  // of its gateway
  bool fenced = false;
  bool drained = false;
  std::map<std::string, std::string> tags;
};

// Of a node that is an instance of Cache Fusion. Counts are since its start.
struct FusionInstance {
  bool open = false;
  int64_t members = 0;
  int64_t evicted = 0;
  int64_t recovering = 0;
  int64_t hits = 0;
  int64_t misses = 0;
  int64_t pages_received = 0;
  int64_t pages_sent = 0;
  int64_t transfer_us = 0;  // of all that were received
  int64_t past_images = 0;
  int64_t remastered = 0;
  int64_t deadlocks = 0;
  int64_t messages_sent = 0;
  int64_t unacknowledged = 0;
  int64_t global_locks = 0;
  int64_t lock_waits = 0;
};

struct Node {
  std::string name;
  std::string cluster;
  std::string version;  // of pgquorum
  int server_version = 0;
  uint64_t system_identifier = 0;
  int64_t now_us = 0;
  int64_t started_us = 0;

  // The server, read at this moment.
  bool running = false;  // it accepts connections, or did until `stopping`
  bool stopping = false;
  bool in_recovery = false;
  bool streaming = false;
  bool replay_paused = false;
  uint32_t timeline = 0;
  uint64_t flush_lsn = 0;
  uint64_t replay_lsn = 0;
  uint64_t upstream_lsn = 0;  // end of the upstream's WAL by its last message
  int64_t replayed_at_us = 0;

  // The gate, read at this moment. A standalone server's is always open.
  bool standalone = false;
  bool witness = false;
  std::string closed_reason;
  bool gate_open = false;  // a commit would pass it now
  bool admits_clients = false;
  bool fenced = false;
  bool drained = false;
  bool refuses_follower_reads = false;

  // The consensus worker, and what it published last.
  bool worker_alive = false;
  bool worker_hangs = false;  // silent for longer than a restart takes
  bool listener_failed = false;
  bool failover_paused = false;
  std::string cluster_status;  // as in system.cluster_status
  bool has_quorum = false;
  std::string raft_leader;
  uint64_t term = 0;
  uint32_t required_acks = 0;
  std::string primary;  // empty during a failover
  std::string coordinator_state;
  std::vector<Member> members;

  std::optional<FusionInstance> fusion;
  std::optional<router::Counters> router;

  const Member* FindMember(std::string_view member_name) const;
  // Everything is unknown until the worker has published this node.
  const Member& self() const;
  // A standby cluster elects no leader of its data nodes. For Patroni's clients it is the first
  // working voter that streams from the primary cluster; null if there is none.
  const Member* StandbyLeader() const;
};

// A row for each member: name, URL, fenced, drained, and then its tags as pairs of cells.
inline constexpr char kMembersView[] = "gateway_members";
void AddMemberDetails(const Rows& rows, Node& node);

}  // namespace pgquorum::http

#include "base/pure.h"
