// pgquorum doctor: gathers the facts for the rules of doctor/, and shows their findings.
#include <algorithm>
#include <cstdlib>
#include <ctime>

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>

#include "cli/doctor/rules.h"
#include "cli/doctor/stored_logins.h"
#include "cli/common/await.h"
#include "cli/common/files.h"
#include "cli/common/nodes.h"
#include "cli/config/faulty_lines.h"
#include "cli/grammar/verb.h"
#include "cli/node/node_rejoin.h"
#include "cli/setup/address_checks.h"
#include "cli/text/display.h"
#include "cluster/fencing/agent_command.h"
#include "cluster/identity/identity.h"
#include "transport/pki.h"

namespace pgquorum::cli {
namespace {

constexpr char kServerSettings[] =
    "SELECT name, setting FROM pg_catalog.pg_settings "
    "UNION ALL SELECT 'version', system.version() "
    "UNION ALL SELECT 'election_timeout_ms', election_timeout_ms::text FROM system.raft_status "
    "UNION ALL SELECT 'extension_version', extversion FROM pg_catalog.pg_extension "
    "WHERE extname = 'pgquorum' "
    "UNION ALL SELECT 'client_connections', count(*)::text FROM pg_catalog.pg_stat_activity "
    "WHERE backend_type = 'client backend' "
    "UNION ALL SELECT 'stale_feedback', string_agg(slot_name::text, ', ') "
    "FROM pg_catalog.pg_replication_slots WHERE NOT active AND xmin IS NOT NULL "
    "UNION ALL SELECT 'fusion_storage_problem', concat_ws(': ', 'fusion storage is ' || state, "
    "reason) "
    "FROM system.fusion_storage WHERE state <> 'open' "
    "AND (state <> 'starting' OR NOT pg_catalog.pg_is_in_recovery())";

constexpr char kTrustedNetworks[] =
    "SELECT 'trusted_networks', string_agg(DISTINCT address, ', ') FROM "
    "pg_catalog.pg_hba_file_rules "
    "WHERE auth_method = 'trust' AND address NOT IN ('127.0.0.1', '::1', 'localhost')";

// The last column: PostgreSQL would not start with the line.
constexpr char kFileLines[] =
    "SELECT name, sourcefile || ':' || sourceline::text, "
    "CASE WHEN error IN ('syntax error', 'unrecognized configuration parameter') THEN error END "
    "FROM pg_catalog.pg_file_settings ORDER BY seqno";

constexpr char kLastChange[] =
    "SELECT extract(epoch FROM now() - finished_at) / 86400, duration_ms "
    "FROM system.failover_history WHERE outcome = 'succeeded' AND kind = ANY ($1::text[]) "
    "ORDER BY finished_at DESC LIMIT 1";

constexpr char kRoundTrip[] =
    "SELECT max(avg_latency_ms) FROM system.network_latency WHERE ARRAY[node_id, peer_id] <@ "
    "ARRAY(SELECT node_id FROM system.cluster_members WHERE data_voter)";

constexpr char kPairProblems[] =
    "SELECT problem FROM system.dr_status WHERE problem IS NOT NULL UNION ALL "
    "SELECT problem FROM system.regions WHERE problem IS NOT NULL UNION ALL "
    "SELECT format('the %s of the pair is %s', objective, status) FROM system.dr_objectives "
    "WHERE scenario = 'cluster' AND status <> 'met'";

constexpr char kDeliveryProblems[] =
    "SELECT format('alert %s has no channel for %s', name, array_to_string(without_channel, ', ')) "
    "FROM system.alert_rules WHERE without_channel <> '{}' "
    "UNION ALL SELECT format('channel %s is failing', channel) FROM system.alert_channels "
    "WHERE breaker = 'open' "
    "UNION ALL SELECT problem FROM system.alert_status WHERE problem IS NOT NULL";

constexpr char kFencingProblems[] =
    "SELECT format('the fence of %s has failed', node_id) FROM system.fences WHERE state = "
    "'failed' "
    "UNION ALL SELECT format('the watchdog of %s is unusable', node_id) FROM system.watchdogs "
    "WHERE mode = 'required' AND NOT usable";

// Only administrators may read the agents.
constexpr char kMissingAgents[] =
    "SELECT format('%s has no fence agent', node_id) FROM system.fence_agents "
    "JOIN system.cluster_members USING (node_id) WHERE data_voter AND command IS NULL";

constexpr char kAgents[] =
    "SELECT node_id, command, pg_catalog.cardinality(options || secret_options) > 0 "
    "FROM system.fence_agents WHERE command IS NOT NULL";

constexpr char kArchiveProblem[] =
    "SELECT coalesce((SELECT CASE WHEN status = 'archiving' THEN '' "
    "ELSE concat_ws(': ', 'archiving is ' || status, problem) END FROM system.wal_archive), "
    "'the WAL is not archived')";

constexpr char kBackupProblem[] =
    "SELECT CASE status WHEN 'ok' THEN '' ELSE coalesce(problem, 'there is no backup yet') END "
    "FROM system.backup_status";

constexpr char kAbsentInstances[] =
    "SELECT format('%s is no instance', node_id) FROM system.topology "
    "WHERE role <> 'witness' AND apply_delay IS NULL AND NOT EXISTS "
    "(SELECT FROM system.fusion_members WHERE node_name = node_id AND state = 'member')";

constexpr char kRegionProblems[] =
    "SELECT format('%s: %s', coalesce(region, nodes::text), problem) FROM system.regions "
    "WHERE problem IS NOT NULL "
    "UNION ALL SELECT format('the %s is %s', upper(objective), status) FROM system.dr_objectives "
    "WHERE scenario = 'region' AND status <> 'met'";

constexpr char kTakenPorts[] =
    "SELECT node_id || ': ' || problem FROM system.taken_ports ORDER BY 1";

constexpr char kVirtualIpProblems[] =
    "SELECT node_id || ': ' || problem FROM system.virtual_ip WHERE problem IS NOT NULL ORDER BY 1";

// The nodes that agree stand together. The second column: it tells of a node that was not compared.
constexpr char kDrift[] =
    "SELECT CASE WHEN kind = 'unknown' THEN string_agg(nodes || ': ' || why, '; ' ORDER BY nodes) "
    "ELSE format('%s (%s)', CASE WHEN kind = 'parameter' THEN name ELSE kind END, "
    "string_agg(nodes, ' | ' ORDER BY nodes)) END, kind = 'unknown' "
    "FROM (SELECT kind, name, string_agg(node_id, ', ' ORDER BY node_id) AS nodes, "
    "CASE WHEN kind = 'unknown' THEN value END AS why FROM system.configuration_drift "
    "GROUP BY kind, name, variant, why) sides GROUP BY kind, name ORDER BY 1";

constexpr char kWithoutWorker[] =
    "SELECT node_id FROM system.node_status WHERE mode = 'member' AND worker_pid IS NULL";

double ToNumber(const std::optional<std::string>& text) {
  return std::strtod(text.value_or("").c_str(), nullptr);
}

// The first column.
Result<doctor::Names> AskNames(Connection& connection, const std::string& query) {
  const Result<Rows> rows = AskMember(connection, query);
  if (!rows.ok()) {
    return rows.status();
  }
  doctor::Names names;
  for (const auto& row : rows.value().values) {
    names.push_back(row[0].value_or(""));
  }
  return names;
}

// The second column by the first.
Result<doctor::Settings> AskPairs(Connection& connection, const std::string& query) {
  const Result<Rows> rows = AskMember(connection, query);
  if (!rows.ok()) {
    return rows.status();
  }
  doctor::Settings pairs;
  for (const auto& row : rows.value().values) {
    pairs[row[0].value_or("")] = row[1].value_or("");
  }
  return pairs;
}

Result<FaultyLines> AskFaultyLines(Connection& connection) {
  const Result<Rows> rows = AskMember(connection, kFileLines);
  if (!rows.ok()) {
    return rows.status();
  }
  FaultyLines lines;
  for (const auto& row : rows.value().values) {
    const std::size_t known = lines.fatal.size();
    lines.Check(row[0].value_or(""), row[1].value_or(""));
    if (row[2] && lines.fatal.size() == known) {
      lines.fatal.push_back(row[1].value_or("") + ": " + *row[2] + ".");
    }
  }
  return lines;
}

// `data` is the server's data directory, or empty. It serves a role that may not read the view.
Result<doctor::Settings> AskServerSettings(Connection& connection, const std::string& data) {
  Result<doctor::Settings> settings = AskPairs(connection, kServerSettings);
  Result<doctor::Settings> trusted = AskPairs(connection, kTrustedNetworks);
  if (settings.ok() && trusted.ok()) {
    settings.value().merge(trusted.value());
  }
  Result<FaultyLines> lines = AskFaultyLines(connection);
  if (!data.empty()) {
    const Result<ServerDirectory> directory = FindServerDirectory(Absolute(data));
    const Result<FaultyLines> local =
        directory.ok() ? FindFaultyLines(directory.value()) : directory.status();
    if (!lines.ok()) {
      lines = local;
    }
    if (local.ok()) {
      std::ranges::copy(local.value().overridden, std::back_inserter(lines.value().ignored));
    }
  }
  if (settings.ok() && lines.ok()) {
    settings.value()["fatal_lines"] = JoinWords(lines.value().fatal, " ");
    settings.value()["ignored_lines"] = JoinWords(lines.value().ignored, " ");
  }
  return settings;
}

Result<std::optional<doctor::Failover>> AskLastChange(Connection& connection, const char* kinds) {
  const Result<Rows> rows = AskMember(connection, kLastChange, {kinds});
  if (!rows.ok()) {
    return rows.status();
  }
  std::optional<doctor::Failover> last;
  for (const auto& row : rows.value().values) {
    last = {ToNumber(row[0]), ToNumber(row[1])};
  }
  return last;
}

Result<double> AskRoundTrip(Connection& connection) {
  const Result<doctor::Names> slowest = AskNames(connection, kRoundTrip);
  if (!slowest.ok() || slowest.value().front().empty()) {
    return slowest.ok() ? WrongState("no round trip has been measured") : slowest.status();
  }
  return ToNumber(slowest.value().front());
}

Result<doctor::Names> AskFencingProblems(Connection& connection, const doctor::Facts& facts) {
  const bool by_power = facts.cluster_settings.ok() &&
                        doctor::SettingOf(facts.cluster_settings.value(),
                                          "pgquorum.fencing_method") == "power_management";
  if (!by_power) {
    return AskNames(connection, kFencingProblems);
  }
  Result<doctor::Names> problems =
      AskNames(connection, std::string(kFencingProblems) + " UNION ALL " + kMissingAgents);
  const Result<Rows> agents = problems.ok() ? AskMember(connection, kAgents) : problems.status();
  if (!agents.ok()) {
    return agents.status();
  }
  for (const auto& row : agents.value().values) {
    if (!fencing::CommandWithAction(row[1].value_or(""), row[2] == "t").ok()) {
      problems.value().push_back("the fence agent of " + row[0].value_or("") +
                                 " has a command that is refused, and must be set again");
    }
  }
  return problems;
}

Result<doctor::Names> AskRegionProblems(Connection& connection) {
  if (!PairRole(connection).empty()) {
    return AskNames(connection, kPairProblems);
  }
  const Result<doctor::Names> regions = AskNames(connection, "SELECT region FROM system.regions");
  if (regions.ok() && regions.value().empty()) {
    return WrongState("the cluster has no regions")
        .WithHint("Keep a copy of the data in another region, and rehearse its use.");
  }
  return AskNames(connection, kRegionProblems);
}

void GatherDrift(Connection& connection, doctor::Facts& facts) {
  const Result<Rows> rows = AskMember(connection, kDrift);
  if (!rows.ok()) {
    facts.drift = rows.status();
    return;
  }
  doctor::Names differences;
  for (const auto& row : rows.value().values) {
    (row[1] == "t" ? facts.uncompared : differences).push_back(row[0].value_or(""));
  }
  facts.drift = std::move(differences);
}

std::optional<int64_t> ReadKernelNumber(const std::string& path) {
  const Result<std::string> text = identity::ReadFile(path);
  return text.ok() ? std::optional(std::strtoll(text.value().c_str(), nullptr, 10)) : std::nullopt;
}

std::optional<bool> IsRotational(dev_t device) {
  const std::string block =
      "/sys/dev/block/" + std::to_string(major(device)) + ":" + std::to_string(minor(device));
  std::optional<int64_t> flag = ReadKernelNumber(block + "/queue/rotational");
  flag = flag ? flag : ReadKernelNumber(block + "/../queue/rotational");  // of a partition
  return flag ? std::optional(*flag != 0) : std::nullopt;
}

Result<doctor::Machine> LookAtMachine(const fs::path& data) {
  const auto marker = identity::Load<identity::Marker>(data / identity::kMarkerFile);
  if (!marker.ok()) {
    return marker.status();
  }
  const fs::path state = marker.value().state_directory;
  doctor::Machine machine{
      INT64_MAX, 1, false, {}, ReadKernelNumber("/proc/sys/vm/overcommit_memory")};
  for (const char* file : {transport::kNodeCertificateFile, transport::kCaCertificateFile}) {
    const Result<std::string> pem = identity::ReadFile(state / identity::kPkiDirectory / file);
    const auto certificate = pem.ok() ? transport::Inspect(pem.value()) : pem.status();
    if (!certificate.ok()) {
      return certificate.status();
    }
    const int64_t left_s = certificate.value().not_after_s - std::time(nullptr);
    machine.certificate_days_left =
        std::min(machine.certificate_days_left, left_s < 0 ? -1 : left_s / 86400);
  }
  std::vector<dev_t> devices;
  for (const fs::path& directory : {data, state, data / "pg_wal"}) {
    struct statvfs volume {};
    struct stat info {};
    if (statvfs(directory.c_str(), &volume) != 0 || stat(directory.c_str(), &info) != 0) {
      return SystemErrorErrno("could not look at " + directory.string());
    }
    machine.free_disk_share =
        std::min(machine.free_disk_share,
                 static_cast<double>(volume.f_bavail) / static_cast<double>(volume.f_blocks));
    devices.push_back(info.st_dev);
  }
  machine.state_shares_volume = devices[0] == devices[1];
  machine.rotational = IsRotational(devices[0]);
  return machine;
}

void GatherNodes(const Arguments& arguments, Connection& connection,
                 const std::vector<NodeInfo>& nodes, doctor::Facts& facts) {
  const Result<doctor::Settings> tags =
      AskPairs(connection, "SELECT node_id || ' ' || tag, value FROM system.node_tags");
  for (const NodeInfo& node : nodes) {
    const auto tag = [&](const char* name) {
      return tags.ok() ? doctor::SettingOf(tags.value(), node.name + " " + name) : "";
    };
    facts.members.push_back({node.name, node.role, node.status, node.reason, node.host, tag("zone"),
                             node.voter, !tag("apply_delay").empty(), node.pending_restart,
                             node.lag_ms});
    if (node.is_self) {
      facts.servers.push_back({node.name, node.role == "witness",
                               AskServerSettings(connection, arguments.target.data)});
    } else if (arguments.asked_node.empty()) {
      Result<Connection> other = ConnectToNode(connection, node);
      facts.servers.push_back({node.name, node.role == "witness",
                               other.ok() ? AskServerSettings(other.value(), "") : other.status()});
    }
  }
}

// The asked node's name if its consensus worker does not run, after a moment for a restart.
std::string NodeWithoutWorker(Connection& connection) {
  std::string node;
  AwaitUntil(After(std::chrono::seconds(3)), std::chrono::milliseconds(100), [&] {
    const Result<Rows> rows = connection.Query(kWithoutWorker);
    node = rows.ok() ? rows.value().Text(0, "node_id") : "";
    return node.empty();
  });
  return node;
}

// A worker that cannot listen tells nobody, so only its own machine shows that.
Result<doctor::Names> LookAtRaftPort(const std::string& node, const std::string& data) {
  const Status unknown = WrongState("the consensus worker of " + node + " does not run")
                             .WithHint("Read its server log, or run on its machine with --data.");
  const Result<LocalNode> own = data.empty() ? unknown : ReadLocalNode(data);
  const bool is_own = own.ok() && own.value().identity.node_name == node;
  const std::string taken = is_own ? TakenRaftPort(own.value().identity) : "";
  return taken.empty() ? unknown : Result<doctor::Names>(doctor::Names{node + ": " + taken});
}

Result<doctor::Facts> GatherFacts(const Arguments& arguments) {
  Result<Connection> opened = arguments.Connect();
  const auto nodes = opened.ok() ? ListNodes(opened.value()) : opened.status();
  if (!nodes.ok()) {
    return nodes.status();
  }
  Connection& connection = opened.value();
  doctor::Facts facts;
  if (const std::string node = NodeWithoutWorker(connection); node.empty()) {
    facts.taken_ports = AskNames(connection, kTakenPorts);
  } else {
    facts.taken_ports = LookAtRaftPort(node, arguments.target.data);
    // Most views would wait ten seconds for the worker.
    static_cast<void>(connection.Set({{"statement_timeout", "300ms"}}));
  }
  GatherNodes(arguments, connection, nodes.value(), facts);
  facts.standby_cluster = PairRole(connection) == "standby";
  facts.has_quorum = KnowsLeader(connection);
  facts.cluster_settings = AskPairs(connection, "SELECT name, value FROM system.cluster_settings");
  facts.candidates =
      AskNames(connection,
               "SELECT node_id FROM system.promotability p JOIN system.cluster_members "
               "USING (node_id) WHERE promotable AND p.priority > 0 AND role <> "
               "'primary' ORDER BY 1");
  facts.excluded = AskNames(connection,
                            "SELECT node_id || ' is drained' FROM system.drains UNION ALL "
                            "SELECT node_id || ' is fenced' FROM system.fences ORDER BY 1");
  facts.last_change = AskLastChange(connection, "{switchover,failover,forced failover}");
  facts.last_automatic_failover = AskLastChange(connection, "{failover}");
  facts.round_trip_ms = AskRoundTrip(connection);
  facts.fencing_problems = AskFencingProblems(connection, facts);
  facts.virtual_ip_problems = AskNames(connection, kVirtualIpProblems);
  facts.notifying_conditions = AskNames(
      connection, "SELECT lower(condition) FROM system.alert_rules WHERE cardinality(notify) > 0");
  facts.delivery_problems = AskNames(connection, kDeliveryProblems);
  facts.firing_alerts = AskNames(
      connection, "SELECT DISTINCT name FROM system.alerts WHERE state = 'firing' ORDER BY 1");
  const Result<Rows> blocked =
      AskMember(connection, "SELECT FROM system.failover_attempts WHERE blocked");
  facts.failover_blocked = blocked.ok() && !blocked.value().values.empty();
  const Result<doctor::Names> archive = AskNames(connection, kArchiveProblem);
  facts.archive_problem =
      archive.ok() ? Result<std::string>(archive.value().front()) : archive.status();
  const Result<doctor::Names> backups = AskNames(connection, kBackupProblem);
  facts.backup_problem =
      !backups.ok() ? Result<std::string>(backups.status())
      : backups.value().empty()
          ? WrongState("pgquorum takes no backups")
                .WithHint("Call system.configure_backup(), or take and test your own.")
          : Result<std::string>(backups.value().front());
  facts.absent_instances = AskNames(connection, kAbsentInstances);
  facts.region_problems = AskRegionProblems(connection);
  facts.privileged_logins = doctor::AskPrivilegedLogins(connection);
  GatherDrift(connection, facts);
  facts.machine =
      arguments.target.data.empty()
          ? Result<doctor::Machine>(
                WrongState("needs the node's files").WithHint("Run on each machine with --data."))
          : LookAtMachine(Absolute(arguments.target.data));
  facts.recovery_time_objective_s = arguments["rto"].number;
  return facts;
}

Cell LevelCell(doctor::Level level) {
  switch (level) {
    case doctor::Level::kOk:
      return {"ok", Tone::kGood};
    case doctor::Level::kUnchecked:
      return {"unchecked", Tone::kDim};
    case doctor::Level::kWarning:
      return {"warning", Tone::kWarning};
    case doctor::Level::kFailure:
      break;
  }
  return {"failure", Tone::kBad};
}

// They may be why the server does not answer.
Status WithFatalLines(Status failure, const std::string& data) {
  if (data.empty()) {
    return failure;
  }
  const Result<ServerDirectory> directory = FindServerDirectory(Absolute(data));
  const Status lines = directory.ok() ? CheckNoFatalLines(directory.value()) : Status::Ok();
  return lines.ok() ? failure
                    : std::move(failure).WithHint(lines.message() + ":\n" + lines.detail());
}

Result<Output> Doctor(const Arguments& arguments) {
  const Result<doctor::Facts> facts = GatherFacts(arguments);
  if (!facts.ok()) {
    return WithFatalLines(facts.status(), arguments.target.data);
  }
  std::vector<doctor::Finding> findings = doctor::Examine(facts.value());
  for (const std::string& check : arguments["skip"].list) {
    if (std::erase_if(findings, [&](const doctor::Finding& f) { return f.check == check; }) == 0) {
      return InvalidArgument("there is no check \"" + check + "\" to skip");
    }
  }
  // The worst last, where the eye stops.
  std::stable_sort(findings.begin(), findings.end(),
                   [](const auto& a, const auto& b) { return a.level < b.level; });
  std::map<std::string, int> counts = {{"ok", 0}, {"unchecked", 0}, {"warning", 0}, {"failure", 0}};
  std::vector<std::vector<Cell>> table;
  Json checks = Json::array();
  for (const doctor::Finding& finding : findings) {
    const Cell level = LevelCell(finding.level);
    ++counts[level.text];
    table.push_back({level, {finding.check}, {finding.message}});
    if (!finding.advice.empty()) {
      table.push_back({{}, {}, {"  " + finding.advice, Tone::kDim}});
    }
    checks.push_back({{"check", finding.check},
                      {"result", level.text},
                      {"message", finding.message},
                      {"advice", finding.advice.empty() ? Json() : Json(finding.advice)}});
  }
  const bool passed = counts["failure"] + (arguments["strict"].flag ? counts["warning"] : 0) == 0;
  const auto count = [&counts](const char* level) { return std::to_string(counts[level]); };
  return Output(FormatTable({"result", "check", "finding"}, table, UseColor()) +
                    "\nfailures: " + count("failure") + ", warnings: " + count("warning") +
                    ", unchecked: " + count("unchecked") + ", ok: " + count("ok") + "\n",
                {{"passed", passed}, {"counts", counts}, {"checks", checks}},
                passed ? kExitOk : kExitUnhealthy);
}

}  // namespace

Verb DoctorVerb() {
  return ReportVerb(
      "doctor", "Check the cluster against the production checklist, and say what to change",
      {FlagParameter("--strict", "Exit with 3 for warnings too"),
       ListParameter("--skip", "Checks to leave out"),
       NumberParameter("--rto", "Recovery time objective in seconds", 1, 86400).Default("30")},
      Doctor);
}

}  // namespace pgquorum::cli
