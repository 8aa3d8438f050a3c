#include <functional>

#include <gtest/gtest.h>

#include "cli/doctor/rules.h"

namespace pgquorum::cli::doctor {
namespace {

// A cluster that passes every check that a program can make.
Facts Exemplary() {
  Facts facts;
  const Settings settings = {{"fsync", "on"},
                             {"version", "0.2.0"},
                             {"extension_version", "0.2.0"},
                             {"trusted_networks", ""},
                             {"fatal_lines", ""},
                             {"election_timeout_ms", "1000"},
                             {"pgquorum.http_port", "8008"},
                             {"max_connections", "100"},
                             {"client_connections", "30"}};
  for (const std::string name : {"a", "b", "c"}) {
    facts.members.push_back({name, name == "a" ? "primary" : "standby", "healthy", "",
                             "host-" + name, "zone-" + name, true});
    facts.servers.push_back({name, false, settings});
  }
  facts.has_quorum = true;
  facts.cluster_settings = Settings{{"pgquorum.replication_mode", "quorum"}};
  facts.candidates = Names{"b", "c"};
  facts.excluded = facts.fencing_problems = facts.delivery_problems = facts.firing_alerts = Names();
  facts.last_change = facts.last_automatic_failover = std::optional(Failover{3, 200});
  facts.round_trip_ms = 0.5;
  facts.notifying_conditions =
      Names{"cluster.has_quorum = false", "node.status = 'failed'", "replication.lag_ms > 5000"};
  facts.archive_problem = std::string();
  facts.backup_problem = std::string();
  facts.absent_instances = facts.taken_ports = Names();
  facts.region_problems = facts.drift = facts.privileged_logins = Names();
  facts.machine = Machine{3000, 0.5, false, false, 2};
  return facts;
}

// The checks that do not pass, without those that no program can make.
std::map<std::string, Level> Objections(const Facts& facts) {
  std::map<std::string, Level> objections;
  std::vector<Finding> findings = Examine(facts);
  findings.resize(ClusterRules().size() + ServerRules().size());
  for (const Finding& finding : findings) {
    EXPECT_FALSE(finding.message.empty()) << finding.check;
    EXPECT_TRUE(finding.level < Level::kWarning || !finding.advice.empty()) << finding.check;
    if (finding.level != Level::kOk) {
      objections[finding.check] = finding.level;
    }
  }
  return objections;
}

struct Flaw {
  const char* check;
  Level level;
  std::function<void(Facts&)> cause;
};

std::function<void(Facts&)> OnLastServer(const char* name, const char* value) {
  return [=](Facts& facts) { facts.servers.back().settings.value()[name] = value; };
}

std::function<void(Facts&)> InCluster(const char* name, const char* value) {
  return [=](Facts& facts) { facts.cluster_settings.value()[name] = value; };
}

std::vector<Flaw> ClusterFlaws() {
  using enum Level;
  return {
      {"voters", kWarning,
       [](Facts& f) {
         f.members.push_back({"d", "witness", "healthy", "", "host-d", "zone-d", true});
       }},
      {"quorum", kFailure, [](Facts& f) { f.has_quorum = false; }},
      {"health", kWarning, [](Facts& f) { f.members[1].status = "degraded"; }},
      {"health", kFailure, [](Facts& f) { f.members[1].status = "failed"; }},
      {"health", kFailure, [](Facts& f) { f.members[0].role = "standby"; }},
      {"replication", kFailure, [](Facts& f) { f.candidates = Names(); }},
      {"lag", kWarning, [](Facts& f) { f.members[1].lag_ms = 5001; }},
      {"synchronous-commit", kWarning, InCluster("pgquorum.replication_mode", "async")},
      {"automatic-failover", kFailure, InCluster("pgquorum.automatic_failover", "off")},
      {"maintenance", kWarning, [](Facts& f) { f.excluded = Names{"b is drained"}; }},
      {"failure-domains", kWarning, [](Facts& f) { f.members[1].host = "host-a"; }},
      {"failure-domains", kWarning, [](Facts& f) { f.members[1].zone = "zone-c"; }},
      {"failure-domains", kUnchecked, [](Facts& f) { f.members[1].zone = ""; }},
      {"latency", kWarning, [](Facts& f) { f.round_trip_ms = 10.0; }},
      {"rehearsal", kWarning,
       [](Facts& f) {
         f.last_change = std::optional(Failover{31, 1});
       }},
      {"rehearsal", kWarning, [](Facts& f) { f.last_change = std::optional<Failover>(); }},
      {"recovery-time", kWarning, [](Facts& f) { f.recovery_time_objective_s = 0.1; }},
      {"recovery-time", kWarning,
       [](Facts& f) {
         f.last_automatic_failover = std::optional(Failover{31, 1});
       }},
      {"alert-rules", kWarning, [](Facts& f) { f.notifying_conditions.value().pop_back(); }},
      {"firing-alerts", kWarning, [](Facts& f) { f.firing_alerts = Names{"lag"}; }},
      {"alert-delivery", kWarning, [](Facts& f) { f.delivery_problems = Names{"slack"}; }},
      {"ports", kFailure, [](Facts& f) { f.taken_ports = Names{"b: port 8008"}; }},
      {"connection-strings", kWarning, [](Facts& f) { f.privileged_logins = Names{"site 2"}; }},
      {"virtual-ip", kFailure,
       [](Facts& f) {
         f.cluster_settings.value()["pgquorum.virtual_ip"] = "10.0.2.100";
         f.virtual_ip_problems = Names{"b: interface eth0 is missing or down"};
       }},
      {"fencing", kFailure, [](Facts& f) { f.fencing_problems = Names{"b has no fence agent"}; }},
      {"automatic-failover", kFailure, [](Facts& f) { f.failover_blocked = true; }},
      {"backups", kFailure, [](Facts& f) { f.backup_problem = std::string("job 3 failed"); }},
      {"configuration-drift", kWarning, [](Facts& f) { f.drift = Names{"work_mem (a, c | b)"}; }},
      {"configuration-drift", kUnchecked, [](Facts& f) { f.uncompared = {"b: it is down"}; }},
      {"wal-archive", kWarning, [](Facts& f) { f.archive_problem = std::string("off"); }}};
}

std::vector<Flaw> ServerFlaws() {
  using enum Level;
  return {
      {"durability", kFailure, OnLastServer("fsync", "off")},
      {"durability", kFailure, OnLastServer("full_page_writes", "off")},
      {"checksums", kWarning, OnLastServer("data_checksums", "off")},
      {"tls", kFailure, OnLastServer("pgquorum.tls", "off")},
      {"authentication", kWarning, OnLastServer("trusted_networks", "10.0.0.0")},
      {"authentication", kUnchecked,
       [](Facts& f) { f.servers[0].settings.value().erase("trusted_networks"); }},
      {"configuration-files", kFailure, OnLastServer("fatal_lines", "postgresql.conf:7")},
      {"configuration-files", kWarning, OnLastServer("ignored_lines", "postgresql.conf:7")},
      {"configuration-files", kUnchecked,
       [](Facts& f) { f.servers[0].settings.value().erase("fatal_lines"); }},
      {"versions", kWarning, OnLastServer("version", "0.1.0")},
      {"versions", kWarning, OnLastServer("extension_version", "0.1.0")},
      {"pending-restart", kWarning, [](Facts& f) { f.members[2].pending_restart = true; }},
      {"timeouts", kWarning, OnLastServer("election_timeout_ms", "4")},
      {"http", kWarning, OnLastServer("pgquorum.http_port", "0")},
      {"capacity", kWarning, OnLastServer("max_connections", "80")},
      {"stale-feedback", kWarning, OnLastServer("stale_feedback", "pgquorum_node2")},
      {"wal-limit", kWarning, OnLastServer("max_slot_wal_keep_size", "-1")},
      {"fusion-storage", kFailure, OnLastServer("fusion_storage_problem", "it is closed")},
      {"certificates", kWarning, [](Facts& f) { f.machine.value().certificate_days_left = 89; }},
      {"certificates", kFailure, [](Facts& f) { f.machine.value().certificate_days_left = -1; }},
      {"disk-space", kWarning, [](Facts& f) { f.machine.value().free_disk_share = 0.1; }},
      {"disk-space", kFailure, [](Facts& f) { f.machine.value().free_disk_share = 0.01; }},
      {"state-volume", kWarning, [](Facts& f) { f.machine.value().state_shares_volume = true; }},
      {"disk-type", kWarning, [](Facts& f) { f.machine.value().rotational = true; }},
      {"overcommit", kWarning, [](Facts& f) { f.machine.value().overcommit_memory = 0; }}};
}

TEST(Doctor, AnExemplaryClusterPasses) {
  EXPECT_TRUE(Objections(Exemplary()).empty());
}

TEST(Doctor, EachFlawIsFoundByItsOwnCheck) {
  for (const std::vector<Flaw>& flaws : {ClusterFlaws(), ServerFlaws()}) {
    for (const Flaw& flaw : flaws) {
      Facts facts = Exemplary();
      flaw.cause(facts);
      EXPECT_EQ(Objections(facts), (std::map<std::string, Level>{{flaw.check, flaw.level}}));
    }
  }
}

TEST(Doctor, FewerThanThreeVotersFail) {
  Facts facts = Exemplary();
  facts.members[2].voter = false;
  EXPECT_EQ(Objections(facts).at("voters"), Level::kFailure);
}

TEST(Doctor, ADelayedStandbyMayLag) {
  Facts facts = Exemplary();
  facts.members[2].lag_ms = 3'600'000;
  facts.members[2].delayed = true;
  EXPECT_TRUE(Objections(facts).empty());
}

TEST(Doctor, ASilentServerIsNotTakenForAGoodOneAndHidesNoFault) {
  Facts facts = Exemplary();
  facts.servers[0].settings = Status::Error("28P01", "password authentication failed");
  EXPECT_EQ(Objections(facts).at("access"), Level::kUnchecked);
  EXPECT_EQ(Objections(facts).at("durability"), Level::kUnchecked);
  OnLastServer("fsync", "off")(facts);
  EXPECT_EQ(Objections(facts).at("durability"), Level::kFailure);
}

TEST(Doctor, AMissingFactLeavesItsChecksUnchecked) {
  Facts facts;
  facts.members = Exemplary().members;
  facts.servers = Exemplary().servers;
  const auto objections = Objections(facts);
  EXPECT_EQ(objections.size(), 26U);
  for (const auto& [check, level] : objections) {
    EXPECT_EQ(level, Level::kUnchecked) << check;
  }
}

}  // namespace
}  // namespace pgquorum::cli::doctor
