// Rules over what any one member knows of the cluster.
#include <algorithm>
#include <cmath>
#include <map>

#include "cli/doctor/rules.h"
#include "cli/text/display.h"

namespace pgquorum::cli::doctor {
namespace {

constexpr double kMaxLagMs = 5000;
constexpr double kMaxRoundTripMs = 10;
constexpr double kRehearsalDays = 30;

std::size_t CountVoters(const Facts& facts) {
  return static_cast<std::size_t>(std::count_if(facts.members.begin(), facts.members.end(),
                                                [](const Member& m) { return m.voter; }));
}

// For a fact that lists what is wrong.
Finding NoneOf(const Result<Names>& faults, Level level, std::string fine, std::string advice) {
  if (!faults.ok()) {
    return Unchecked(faults.status());
  }
  return faults.value().empty() ? Fine(std::move(fine))
                                : Found(level, JoinWords(faults.value(), "; "), std::move(advice));
}

Finding Voters(const Facts& facts) {
  const std::size_t voters = CountVoters(facts);
  const std::string count = std::to_string(voters) + (voters == 1 ? " voter" : " voters");
  if (voters < 3) {
    return Found(Level::kFailure, count + ": the cluster survives no failure",
                 "Add nodes or a witness with pgquorum cluster join, up to three voters.");
  }
  if (voters % 2 == 0) {
    return Found(Level::kWarning, count + " survive no more failures than one fewer",
                 "Add a witness, or run: pgquorum node role NODE observer");
  }
  return Fine(count + ", of which " + std::to_string(voters / 2) + " may fail");
}

Finding Quorum(const Facts& facts) {
  if (!facts.has_quorum.ok()) {
    return Unchecked(facts.has_quorum.status());
  }
  return facts.has_quorum.value()
             ? Fine("a majority of the voters is connected")
             : Found(Level::kFailure, "this node reaches no majority of the voters",
                     "Bring nodes or the network back; see the runbook \"Lost majority\".");
}

Finding Health(const Facts& facts) {
  Names complaints;
  bool primary = facts.standby_cluster;
  bool down = false;
  for (const Member& member : facts.members) {
    const bool serves =
        member.status == "healthy" || member.status == "degraded" || member.status == "drained";
    primary = primary || (member.role == "primary" && serves);
    down = down || !serves;
    if (member.status != "healthy" && member.status != "drained") {
      complaints.push_back(member.name + " is " + member.status +
                           (member.reason.empty() ? "" : " (" + member.reason + ")"));
    }
  }
  if (!primary) {
    complaints.insert(complaints.begin(), "no primary accepts writes");
  }
  return complaints.empty()
             ? Fine("every node is healthy")
             : Found(down || !primary ? Level::kFailure : Level::kWarning,
                     JoinWords(complaints, "; "),
                     "Read the server logs of those nodes. Start, repair or remove them.");
}

Finding Replication(const Facts& facts) {
  if (!facts.candidates.ok()) {
    return Unchecked(facts.candidates.status());
  }
  return facts.candidates.value().empty()
             ? Found(Level::kFailure, "no standby could take over",
                     "SELECT * FROM system.promotability gives the reason for each node.")
             : Fine(JoinWords(facts.candidates.value(), ", ") + " could take over");
}

Finding Lag(const Facts& facts) {
  Names behind;
  for (const Member& member : facts.members) {
    if (member.lag_ms > kMaxLagMs && !member.delayed) {
      behind.push_back(member.name + " is " + Rounded(member.lag_ms / 1000) + " s behind");
    }
  }
  return behind.empty() ? Fine("no standby reports a lag above 5 s")
                        : Found(Level::kWarning, JoinWords(behind, "; "),
                                "pgquorum stats replication --detail shows where the WAL waits.");
}

Finding SynchronousCommit(const Facts& facts) {
  if (!facts.cluster_settings.ok()) {
    return Unchecked(facts.cluster_settings.status());
  }
  const std::string mode = SettingOf(facts.cluster_settings.value(), "pgquorum.replication_mode");
  return mode != "quorum"
             ? Found(Level::kWarning,
                     "the replication mode is " + mode + ": a failover can lose commits",
                     "Run: pgquorum config set pgquorum.replication_mode quorum")
             : Fine("commits wait for a quorum, so a failover loses none");
}

Finding AutomaticFailover(const Facts& facts) {
  if (facts.failover_blocked) {
    return Found(Level::kFailure, "the limit of failover attempts is reached",
                 "Fix the cause, and run: pgquorum cluster reset-attempts");
  }
  if (!facts.cluster_settings.ok()) {
    return Unchecked(facts.cluster_settings.status());
  }
  return SettingOf(facts.cluster_settings.value(), "pgquorum.automatic_failover") == "off"
             ? Found(Level::kFailure, "automatic failover is off", "Run: pgquorum cluster resume")
             : Fine("automatic failover is on");
}

Finding Maintenance(const Facts& facts) {
  return NoneOf(facts.excluded, Level::kWarning, "no node is drained or fenced",
                "When the work is done, run pgquorum node undrain or pgquorum node unfence.");
}

Finding Fencing(const Facts& facts) {
  return NoneOf(facts.fencing_problems, Level::kFailure, "fencing holds up no failover",
                "See system.fences, system.fence_agents and system.watchdogs.");
}

Finding Ports(const Facts& facts) {
  return NoneOf(facts.taken_ports, Level::kFailure, "no other program has a port of pgquorum",
                "Stop that program (ss -ltnp names it), or choose another port.");
}

Finding ConnectionStrings(const Facts& facts) {
  return NoneOf(facts.privileged_logins, Level::kWarning,
                "none relies on the server's identity or files",
                "Unless a superuser chose these, replace them with system.alter_shard_group() or "
                "system.set_site_conninfo().");
}

Finding VirtualIp(const Facts& facts) {
  if (facts.cluster_settings.ok() &&
      SettingOf(facts.cluster_settings.value(), "pgquorum.virtual_ip").empty()) {
    return Fine("not in use");
  }
  return NoneOf(facts.virtual_ip_problems, Level::kFailure, "no node fails to hold the address",
                "Prepare those machines as the manual's page \"Virtual IP address\" says.");
}

Finding FailureDomains(const Facts& facts) {
  const auto majority_lost_with = [&facts](std::string Member::*domain) -> std::string {
    std::map<std::string, std::size_t> voters;
    for (const Member& member : facts.members) {
      const std::string& name = member.*domain;
      if (member.voter && !name.empty() && ++voters[name] * 2 >= CountVoters(facts)) {
        return name;
      }
    }
    return "";
  };
  const std::string advice = "Spread the voters over three racks or zones.";
  if (const std::string host = majority_lost_with(&Member::host); !host.empty()) {
    return Found(Level::kWarning, "losing host " + host + " loses the majority", advice);
  }
  if (const std::string zone = majority_lost_with(&Member::zone); !zone.empty()) {
    return Found(Level::kWarning, "losing zone " + zone + " loses the majority", advice);
  }
  const bool untagged = std::any_of(facts.members.begin(), facts.members.end(),
                                    [](const Member& m) { return m.voter && m.zone.empty(); });
  return untagged ? Found(Level::kUnchecked, "not every voter has a zone tag",
                          "Run for each: pgquorum node tag NODE zone NAME")
                  : Fine("a majority survives the loss of any one zone");
}

Finding Latency(const Facts& facts) {
  if (!facts.round_trip_ms.ok()) {
    return Unchecked(facts.round_trip_ms.status());
  }
  const std::string message = "the slowest round trip between data voters takes " +
                              Rounded(facts.round_trip_ms.value()) + " ms";
  return facts.round_trip_ms.value() < kMaxRoundTripMs
             ? Fine(message)
             : Found(Level::kWarning, message,
                     "Commits wait for it. Keep data voters within 10 ms of each other, and make "
                     "distant nodes observers.");
}

Finding Rehearsal(const Facts& facts) {
  if (!facts.last_change.ok()) {
    return Unchecked(facts.last_change.status());
  }
  const std::optional<Failover>& last = facts.last_change.value();
  const std::string message =
      last ? "the primary last moved " + Rounded(std::floor(last->age_days)) + " days ago"
           : "the history shows no change of primary";
  return last && last->age_days <= kRehearsalDays
             ? Fine(message)
             : Found(Level::kWarning, message, "Rehearse monthly: pgquorum cluster switchover");
}

Finding RecoveryTime(const Facts& facts) {
  if (!facts.last_automatic_failover.ok()) {
    return Unchecked(facts.last_automatic_failover.status());
  }
  const std::optional<Failover>& last = facts.last_automatic_failover.value();
  const std::string drill = "Kill the primary under load, as in the runbook \"Failure drills\".";
  if (!last) {
    return Found(Level::kWarning, "the history shows no automatic failover", drill);
  }
  const std::string message = "the last automatic failover took " + Rounded(last->duration_ms) +
                              " ms from detection; the objective is " +
                              Rounded(facts.recovery_time_objective_s) + " s";
  if (last->duration_ms > facts.recovery_time_objective_s * 1000) {
    return Found(Level::kWarning, message, "pgquorum cluster history shows the time of each step.");
  }
  return last->age_days <= kRehearsalDays
             ? Fine(message)
             : Found(Level::kWarning, "the recovery time was last measured over 30 days ago",
                     drill);
}

Finding AlertRules(const Facts& facts) {
  if (!facts.notifying_conditions.ok()) {
    return Unchecked(facts.notifying_conditions.status());
  }
  const std::string all = JoinWords(facts.notifying_conditions.value(), "\n");
  const std::pair<const char*, Names> wanted[] = {{"the loss of quorum", {"quorum"}},
                                                  {"a failed node", {"status", "health", "failed"}},
                                                  {"replication lag", {"lag"}}};
  Names missing;
  for (const auto& [what, words] : wanted) {
    if (std::none_of(words.begin(), words.end(), [&all](const std::string& word) {
          return all.find(word) != std::string::npos;
        })) {
      missing.emplace_back(what);
    }
  }
  return missing.empty()
             ? Fine("alerts notify of the loss of quorum, failed nodes and lag")
             : Found(Level::kWarning, "no alert notifies of " + JoinWords(missing, ", "),
                     "Add rules with pgquorum alert create, unless Prometheus alerts on these.");
}

Finding AlertDelivery(const Facts& facts) {
  return NoneOf(facts.delivery_problems, Level::kWarning, "no notification is held up",
                "See pgquorum alert channels, and try one with pgquorum alert test.");
}

Finding FiringAlerts(const Facts& facts) {
  return NoneOf(facts.firing_alerts, Level::kWarning, "no alert is firing",
                "These alerts are firing; pgquorum alert list shows their subjects and values.");
}

Finding Archive(const Facts& facts) {
  if (!facts.archive_problem.ok()) {
    return Unchecked(facts.archive_problem.status());
  }
  return facts.archive_problem.value().empty()
             ? Fine("the WAL is being archived")
             : Found(
                   Level::kWarning, facts.archive_problem.value(),
                   "Point-in-time recovery needs system.configure_backup(), or archive_mode and a "
                   "working archive_command on every data node.");
}

Finding Backups(const Facts& facts) {
  if (!facts.backup_problem.ok()) {
    return Unchecked(facts.backup_problem.status());
  }
  return facts.backup_problem.value().empty()
             ? Fine("the latest archived WAL can be recovered")
             : Found(Level::kFailure, facts.backup_problem.value(), "See pgquorum backup jobs.");
}

Finding CacheFusion(const Facts& facts) {
  if (facts.cluster_settings.ok() &&
      SettingOf(facts.cluster_settings.value(), "pgquorum.ha_mode") != "rac") {
    return Fine("not in use");
  }
  return NoneOf(facts.absent_instances, Level::kFailure,
                "every data node shares the storage and its pages",
                "pgquorum rac status gives the reason for each node.");
}

template <Finding (*Check)(const Facts&)>
Finding OnPrimaryCluster(const Facts& facts) {
  return facts.standby_cluster
             ? Found(Level::kUnchecked, "this is a standby cluster", "Run on the primary cluster.")
             : Check(facts);
}

Finding DisasterRecovery(const Facts& facts) {
  return NoneOf(facts.region_problems, Level::kWarning,
                "another region has the data, and a switchover between regions was tried",
                "See pgquorum dr status and dr objectives. Rehearse with pgquorum dr switchover.");
}

Finding Drift(const Facts& facts) {
  if (!facts.drift.ok()) {
    return Unchecked(facts.drift.status());
  }
  if (!facts.drift.value().empty()) {
    return Found(Level::kWarning,
                 "the data nodes differ in " + JoinWords(facts.drift.value(), "; "),
                 "A failover would change these. See system.configuration_drift, and use pgquorum "
                 "config set or pgquorum config set-hba.");
  }
  return facts.uncompared.empty()
             ? Fine("the data nodes agree in parameters, pg_hba.conf and pg_ident.conf")
             : Found(Level::kUnchecked, "could not compare " + JoinWords(facts.uncompared, "; "),
                     "");
}

// What no member can see.
struct ManualCheck {
  const char* check;
  const char* advice;
};
constexpr ManualCheck kManualChecks[] = {
    {"clients", "Connect through a load balancer, a virtual IP or a multi-host string."},
    {"service-manager", "Check that each server is restarted after kill -9."},
    {"network-redundancy", "Give each machine two network interfaces."},
    {"runbooks", "Keep the runbooks where the person on call finds them."}};

}  // namespace

std::string Rounded(double number) {
  const long long tenths = std::llround(number * 10);
  return std::to_string(tenths / 10) + (tenths % 10 == 0 ? "" : "." + std::to_string(tenths % 10));
}

std::vector<Rule> ClusterRules() {
  return {{"voters", Voters},
          {"quorum", Quorum},
          {"health", Health},
          {"replication", OnPrimaryCluster<Replication>},
          {"lag", Lag},
          {"synchronous-commit", SynchronousCommit},
          {"automatic-failover", AutomaticFailover},
          {"maintenance", Maintenance},
          {"fencing", Fencing},
          {"ports", Ports},
          {"failure-domains", FailureDomains},
          {"virtual-ip", VirtualIp},
          {"latency", Latency},
          {"rehearsal", OnPrimaryCluster<Rehearsal>},
          {"recovery-time", OnPrimaryCluster<RecoveryTime>},
          {"alert-rules", AlertRules},
          {"alert-delivery", AlertDelivery},
          {"firing-alerts", FiringAlerts},
          {"wal-archive", OnPrimaryCluster<Archive>},
          {"backups", OnPrimaryCluster<Backups>},
          {"cache-fusion", CacheFusion},
          {"disaster-recovery", DisasterRecovery},
          {"connection-strings", ConnectionStrings},
          {"configuration-drift", Drift}};
}

std::vector<Finding> Examine(const Facts& facts) {
  std::vector<Finding> findings;
  for (const std::vector<Rule>& rules : {ClusterRules(), ServerRules()}) {
    for (const Rule& rule : rules) {
      findings.push_back(rule.judge(facts));
      findings.back().check = rule.check;
    }
  }
  for (const ManualCheck& manual : kManualChecks) {
    findings.push_back({Level::kUnchecked, "not visible from a node", manual.advice, manual.check});
  }
  return findings;
}

}  // namespace pgquorum::cli::doctor
