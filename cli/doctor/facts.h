// What `pgquorum doctor` knows of a cluster. A fact that could not be gathered holds the reason.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"

namespace pgquorum::cli::doctor {

inline Status NotGathered() {
  return Status::Error("55000", "it was not asked for");
}

using Settings = std::map<std::string, std::string>;
using Names = std::vector<std::string>;

// A member, as the node that was asked sees it.
struct Member {
  std::string name;
  std::string role;    // primary, standby, witness, observer
  std::string status;  // healthy, degraded, failed, …
  std::string reason;
  std::string host;
  std::string zone;  // its tag; empty: none
  bool voter = false;
  bool delayed = false;  // it lags on purpose
  bool pending_restart = false;
  double lag_ms = 0;
};

// What only the node itself can tell.
struct Server {
  std::string name;
  bool witness = false;
  // pg_settings, and: "version" of the library, "extension_version", "client_connections",
  // "election_timeout_ms" in force, "stale_feedback", "fusion_storage_problem" and, for a
  // superuser, "trusted_networks", and the "fatal_lines" and "ignored_lines" of its configuration
  // files.
  Result<Settings> settings = NotGathered();
};

// The machine on which the command runs, if it is a member's.
struct Machine {
  int64_t certificate_days_left = 0;  // of the node's or the authority's, whichever ends first
  double free_disk_share = 0;         // the lowest of the data, WAL and state directories
  bool state_shares_volume = false;   // with the data directory
  std::optional<bool> rotational;     // the data directory's disk
  std::optional<int64_t> overcommit_memory;
};

// The last change of primary that succeeded.
struct Failover {
  double age_days = 0;
  double duration_ms = 0;
};

struct Facts {
  std::vector<Member> members;
  std::vector<Server> servers;
  Result<bool> has_quorum = NotGathered();
  Result<Settings> cluster_settings = NotGathered();
  Result<Names> candidates = NotGathered();  // standbys that could take over now
  Result<Names> excluded = NotGathered();    // "node2 is drained"
  Result<std::optional<Failover>> last_change = NotGathered();
  Result<std::optional<Failover>> last_automatic_failover = NotGathered();
  Result<double> round_trip_ms = NotGathered();  // the slowest between two data voters
  bool failover_blocked = false;                 // by the limit of attempts
  Result<Names> fencing_problems = NotGathered();
  Result<Names> taken_ports = NotGathered();        // "node2: another program has port …"
  Result<Names> privileged_logins = NotGathered();  // "site 2 of database shop has no password"
  Result<Names> virtual_ip_problems = NotGathered();
  Result<Names> notifying_conditions = NotGathered();  // of the alert rules that notify somebody
  Result<Names> delivery_problems = NotGathered();
  Result<Names> firing_alerts = NotGathered();
  Result<Names> absent_instances = NotGathered();
  Result<Names> region_problems = NotGathered();
  Result<Names> drift = NotGathered();                  // "work_mem (node1, node3 | node2)"
  Names uncompared;                                     // "node2: it is down or cut off"
  Result<std::string> backup_problem = NotGathered();   // empty: there is a backup, and none fails
  Result<std::string> archive_problem = NotGathered();  // empty: the WAL is being archived
  Result<Machine> machine = NotGathered();
  bool standby_cluster = false;
  double recovery_time_objective_s = 30;
};

}  // namespace pgquorum::cli::doctor
