// Rules over each server's own settings, and over this machine.
#include <cstdlib>
#include <functional>
#include <set>

#include "cli/doctor/rules.h"
#include "cli/text/display.h"

namespace pgquorum::cli::doctor {
namespace {

constexpr double kRoundTripsPerElection = 10;

double NumberOf(const Settings& settings, const std::string& name) {
  return std::strtod(SettingOf(settings, name).c_str(), nullptr);
}

// Says what is wrong with one server; empty: nothing.
using Fault = std::function<std::string(const Server&, const Settings&)>;

// A server that did not answer is never taken for a good one.
Finding OnEveryServer(const Facts& facts, const Fault& fault, Level level, std::string fine,
                      std::string advice) {
  Names faults;
  Names silent;
  for (const Server& server : facts.servers) {
    if (!server.settings.ok()) {
      silent.push_back(server.name);
    } else if (const std::string found = fault(server, server.settings.value()); !found.empty()) {
      faults.push_back(server.name + ": " + found);
    }
  }
  if (!faults.empty()) {
    return Found(level, JoinWords(faults, "; "), std::move(advice));
  }
  return silent.empty() ? Fine(std::move(fine))
                        : Found(Level::kUnchecked, "could not ask " + JoinWords(silent, ", "), "");
}

Finding Access(const Facts& facts) {
  Names reasons;
  for (const Server& server : facts.servers) {
    if (!server.settings.ok()) {
      const Status why = server.settings.status();
      reasons.push_back(server.name + ": " + (why.detail().empty() ? why.message() : why.detail()));
    }
  }
  return reasons.empty() ? Fine("every examined server answered")
                         : Found(Level::kUnchecked, JoinWords(reasons, "; "),
                                 "Connect with --url as a role that may log in to every node, or "
                                 "run pgquorum doctor on each.");
}

Finding Durability(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) -> std::string {
    for (const char* name : {"fsync", "full_page_writes"}) {
      if (SettingOf(settings, name) == "off") {
        return std::string(name) + " is off";
      }
    }
    return "";
  };
  return OnEveryServer(facts, fault, Level::kFailure, "fsync and full_page_writes are on",
                       "Turn it on: a power failure would corrupt the data.");
}

Finding Checksums(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) {
    return SettingOf(settings, "data_checksums") == "off" ? "data checksums are off" : "";
  };
  return OnEveryServer(facts, fault, Level::kWarning, "data checksums are on",
                       "With pgquorum 0.4.0 or later on all nodes, for one standby at a time: "
                       "pgquorum node stop, pg_checksums --enable, pgquorum node start, and wait "
                       "until it is healthy. Switch over, and do the same on the old primary.");
}

Finding Encryption(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) {
    return SettingOf(settings, "pgquorum.tls") == "off" ? "pgquorum.tls is off" : "";
  };
  return OnEveryServer(facts, fault, Level::kFailure, "the nodes use mutual TLS",
                       "Turn it on: anybody on the network can speak as a member.");
}

Finding Authentication(const Facts& facts) {
  for (const Server& server : facts.servers) {
    if (server.settings.ok() && !server.settings.value().contains("trusted_networks")) {
      return Found(Level::kUnchecked, "only a superuser may read pg_hba_file_rules",
                   "Run pgquorum doctor as a superuser once.");
    }
  }
  const auto fault = [](const Server&, const Settings& settings) {
    const std::string networks = SettingOf(settings, "trusted_networks");
    return networks.empty() ? "" : "pg_hba.conf trusts " + networks;
  };
  return OnEveryServer(facts, fault, Level::kWarning, "pg_hba.conf trusts no network address",
                       "Replace trust with scram-sha-256 or cert.");
}

Finding ConfigurationFiles(const Facts& facts) {
  for (const auto& [key, level] :
       {std::pair("fatal_lines", Level::kFailure), {"ignored_lines", Level::kWarning}}) {
    const auto fault = [name = key](const Server&, const Settings& settings) {
      return SettingOf(settings, name);
    };
    Finding finding = OnEveryServer(facts, fault, level, "",
                                    level == Level::kFailure
                                        ? "Correct these lines: the server would not start again."
                                        : "Correct these lines: their values are not in force.");
    if (finding.level == level) {
      return finding;
    }
  }
  for (const Server& server : facts.servers) {
    if (server.settings.ok() && !server.settings.value().contains("fatal_lines")) {
      return Found(Level::kUnchecked, "only a superuser may read pg_file_settings",
                   "Run pgquorum doctor as a superuser once.");
    }
  }
  const auto none = [](const Server&, const Settings&) { return ""; };
  return OnEveryServer(facts, none, Level::kWarning,
                       "the configuration files have no name that is wrong for a file", "");
}

Finding Versions(const Facts& facts) {
  std::set<std::string> versions;
  for (const Server& server : facts.servers) {
    if (server.settings.ok()) {
      versions.insert(SettingOf(server.settings.value(), "version") + " " +
                      SettingOf(server.settings.value(), "server_version_num"));
    }
  }
  const auto fault = [&versions](const Server& server, const Settings& settings) -> std::string {
    const std::string version = SettingOf(settings, "version");
    const std::string extension = SettingOf(settings, "extension_version");
    if (versions.size() > 1) {
      return "pgquorum " + version + " on PostgreSQL " + SettingOf(settings, "server_version");
    }
    return extension == version || server.witness
               ? ""
               : "library " + version + " with extension " + extension;
  };
  return OnEveryServer(facts, fault, Level::kWarning, "the versions agree",
                       "Finish the upgrade: pgquorum node upgrade NODE for each, and then ALTER "
                       "EXTENSION pgquorum UPDATE.");
}

Finding PendingRestart(const Facts& facts) {
  Names waiting;
  for (const Member& member : facts.members) {
    if (member.pending_restart) {
      waiting.push_back(member.name);
    }
  }
  return waiting.empty()
             ? Fine("no setting waits for a restart")
             : Found(Level::kWarning, "settings wait for a restart on " + JoinWords(waiting, ", "),
                     "Run: pgquorum cluster restart --pending");
}

Finding Timeouts(const Facts& facts) {
  if (!facts.round_trip_ms.ok()) {
    return Unchecked(facts.round_trip_ms.status());
  }
  const double needed_ms = facts.round_trip_ms.value() * kRoundTripsPerElection;
  const auto fault = [needed_ms](const Server&, const Settings& settings) {
    const double timeout_ms = NumberOf(settings, "election_timeout_ms");
    return timeout_ms < needed_ms ? "the election timeout is " + Rounded(timeout_ms) + " ms" : "";
  };
  return OnEveryServer(facts, fault, Level::kWarning,
                       "the election timeout is at least ten round trips",
                       "Raise pgquorum.election_timeout_ms above " + Rounded(needed_ms) + " ms.");
}

Finding Http(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) {
    return NumberOf(settings, "pgquorum.http_port") == 0 ? "no HTTP port" : "";
  };
  return OnEveryServer(facts, fault, Level::kWarning, "health checks and metrics have a port",
                       "Set pgquorum.http_port for load balancers, keepalived and Prometheus.");
}

Finding Capacity(const Facts& facts) {
  double connections = 0;
  for (const Server& server : facts.servers) {
    connections +=
        server.settings.ok() ? NumberOf(server.settings.value(), "client_connections") : 0;
  }
  const auto fault = [connections](const Server& server, const Settings& settings) {
    const double limit = NumberOf(settings, "max_connections");
    return !server.witness && limit < connections ? "max_connections is " + Rounded(limit) : "";
  };
  const std::string all = Rounded(connections) + " client connections";
  return OnEveryServer(
      facts, fault, Level::kWarning, "each data node has room for all " + all,
      "After a failure one node may get all " + all + ". Raise max_connections, or use a pooler.");
}

Finding WalLimit(const Facts& facts) {
  const auto fault = [](const Server& server, const Settings& settings) {
    return !server.witness && SettingOf(settings, "max_slot_wal_keep_size") == "-1"
               ? "max_slot_wal_keep_size is unlimited"
               : "";
  };
  return OnEveryServer(facts, fault, Level::kWarning, "slots retain a limited amount of WAL",
                       "A dead standby can fill the disk. Run: pgquorum config set "
                       "max_slot_wal_keep_size SIZE");
}

Finding StaleFeedback(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) {
    const std::string slots = SettingOf(settings, "stale_feedback");
    return slots.empty() ? "" : "vacuum is held back by the unused slot " + slots;
  };
  return OnEveryServer(facts, fault, Level::kWarning, "no unused slot retains dead rows",
                       "Start its standby. A member's slot lets go after "
                       "pgquorum.feedback_timeout; drop a slot of your own.");
}

Finding FusionStorage(const Facts& facts) {
  const auto fault = [](const Server&, const Settings& settings) {
    return SettingOf(settings, "fusion_storage_problem");
  };
  return OnEveryServer(facts, fault, Level::kFailure, "fusion storage is open, or not used",
                       "Check the mount of pgquorum.fusion_storage.");
}

template <Finding (*kJudge)(const Machine&)>
Finding OnMachine(const Facts& facts) {
  return facts.machine.ok() ? kJudge(facts.machine.value()) : Unchecked(facts.machine.status());
}

Finding Certificates(const Machine& machine) {
  const int64_t days = machine.certificate_days_left;
  const std::string message = days < 0
                                  ? "a certificate has expired"
                                  : "the certificates last " + std::to_string(days) + " more days";
  return days >= 90 ? Fine(message)
                    : Found(days < 14 ? Level::kFailure : Level::kWarning, message,
                            "Renew them, as in the runbook \"Expired certificate\".");
}

Finding DiskSpace(const Machine& machine) {
  const std::string message =
      "the fullest volume has " + Rounded(machine.free_disk_share * 100) + " % free";
  return machine.free_disk_share >= 0.2
             ? Fine(message)
             : Found(machine.free_disk_share < 0.05 ? Level::kFailure : Level::kWarning, message,
                     "Free or add space; pgquorum stats wal --detail shows what holds WAL.");
}

Finding StateVolume(const Machine& machine) {
  return machine.state_shares_volume
             ? Found(Level::kWarning, "a full data disk would stop this node from voting",
                     "Move the state directory to another volume: pgquorum node move-state")
             : Fine("the state directory has a volume apart from the data");
}

Finding DiskType(const Machine& machine) {
  const std::string advice = "Use SSDs: every commit waits for two flushes.";
  if (!machine.rotational) {
    return Found(Level::kUnchecked, "the kernel does not tell the type of the disk", advice);
  }
  return *machine.rotational ? Found(Level::kWarning, "the kernel reports a rotating disk", advice)
                             : Fine("the data is on a solid-state disk");
}

Finding Overcommit(const Machine& machine) {
  const std::string advice = "Set vm.overcommit_memory = 2, so that a query fails instead.";
  if (!machine.overcommit_memory) {
    return Found(Level::kUnchecked, "could not read vm.overcommit_memory", advice);
  }
  return *machine.overcommit_memory == 2
             ? Fine("the kernel does not overcommit memory")
             : Found(Level::kWarning, "the kernel may kill the server when memory runs out",
                     advice);
}

}  // namespace

std::vector<Rule> ServerRules() {
  return {{"access", Access},
          {"durability", Durability},
          {"checksums", Checksums},
          {"tls", Encryption},
          {"authentication", Authentication},
          {"configuration-files", ConfigurationFiles},
          {"versions", Versions},
          {"pending-restart", PendingRestart},
          {"timeouts", Timeouts},
          {"http", Http},
          {"capacity", Capacity},
          {"wal-limit", WalLimit},
          {"stale-feedback", StaleFeedback},
          {"fusion-storage", FusionStorage},
          {"certificates", OnMachine<Certificates>},
          {"disk-space", OnMachine<DiskSpace>},
          {"state-volume", OnMachine<StateVolume>},
          {"disk-type", OnMachine<DiskType>},
          {"overcommit", OnMachine<Overcommit>}};
}

}  // namespace pgquorum::cli::doctor
