// pgquorum cluster restart: one node after the other, the primary last and by a switchover, which
// restarts it. Nothing is kept between two calls: whoever goes on names the nodes that are left.
#include <algorithm>
#include <cstdio>
#include <string>
#include <utility>

#include "cli/common/await.h"
#include "cli/grammar/commands.h"
#include "cli/common/console.h"
#include "cli/common/nodes.h"
#include "cli/common/rows_json.h"
#include "cli/common/sql.h"
#include "backup/archive/task.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::cli {
namespace {

constexpr std::chrono::milliseconds kInterval{100};
// A standby that connects anew, as after a change of keys, is not healthy for a moment.
constexpr std::chrono::seconds kReconnectTime{3};

constexpr char kMembers[] =
    "SELECT h.node_id, h.role, h.status, coalesce(h.reason, ''), coalesce(m.boot_id, ''), "
    "coalesce(h.pending_restart, false) "
    "FROM system.cluster_health h JOIN system.cluster_members m USING (node_id) "
    "ORDER BY h.role = 'primary', h.node_id";

// Nodes whose last start kept a standby limit above the configured value
// (docs/operate/configuration.md), the lowest configuration first. The second column: only a
// primary with those limits can change that.
constexpr char kHeldUp[] =
    "WITH limits AS MATERIALIZED (SELECT * FROM system.cluster_parameters WHERE name IN "
    "('max_connections', "
    "'max_worker_processes', 'max_wal_senders', 'max_prepared_transactions', "
    "'max_locks_per_transaction')) "
    "SELECT l.node_id, bool_or(l.configured_value::int < p.setting::int), bool_and(m.data_voter "
    "AND m.priority > 0) "
    "FROM limits l JOIN system.cluster_members m USING (node_id), limits p JOIN "
    "system.cluster_members pm USING (node_id) "
    "WHERE pm.role = 'primary' AND p.name = l.name GROUP BY 1 HAVING bool_or(l.pending_restart) "
    "ORDER BY sum(l.configured_value::int), bool_or(m.role = 'primary'), 1";

constexpr char kPending[] =
    "SELECT string_agg(name || ' on ' || node_id, ', ' ORDER BY name, node_id) "
    "FROM system.cluster_parameters WHERE pending_restart";

// The first problem that begins with $1, of the nodes that $2 lists.
constexpr char kStartProblem[] =
    "SELECT node_id || ', with ' || string_agg(name, ', ' ORDER BY name) || ' changed: ' || "
    "problem "
    "FROM system.cluster_parameters WHERE pending_restart AND starts_with(problem, $1) "
    "AND node_id = ANY (string_to_array($2, ' ')) GROUP BY node_id, problem ORDER BY 1 LIMIT 1";

// What one restart should have brought into force on the nodes that $1 lists.
constexpr char kStillPending[] =
    "SELECT string_agg(name || ' on ' || node_id, ', ' ORDER BY name, node_id) "
    "FROM system.cluster_parameters WHERE pending_restart "
    "AND node_id = ANY (string_to_array($1, ' ')) AND name NOT IN ('max_connections', "
    "'max_worker_processes', 'max_wal_senders', 'max_prepared_transactions', "
    "'max_locks_per_transaction')";

// A node looks at its files once a second, and reports with the next heartbeat.
constexpr std::chrono::milliseconds kInspectionTime{1300};
constexpr std::chrono::seconds kStartCheckTime{8};

// A standby may restart before it has replayed the new primary's first checkpoint.
constexpr int kLoweringRounds = 4;

struct Member {
  std::string name;
  std::string role;
  std::string status;
  std::string reason;
  std::string boot;
  bool pending = false;
};
using Members = std::vector<Member>;

const Member* Find(const Members& members, const std::string& name) {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [&name](const Member& m) { return m.name == name; });
  return found == members.end() ? nullptr : &*found;
}

Result<Rows> Ask(const RestartOptions& options, const char* query,
                 const std::vector<std::string>& parameters = {}) {
  Result<Connection> connection = ConnectTo(options.target);
  if (!connection.ok()) {
    return connection.status();
  }
  return connection.value().Query(query, parameters);
}

bool IsStandbyCluster(const RestartOptions& options) {
  Result<Connection> connection = ConnectTo(options.target);
  return connection.ok() && PairRole(connection.value()) == "standby";
}

// The extension of release 0.1.0 has no such view.
bool KnowsParameters(const RestartOptions& options) {
  const Result<Rows> known =
      Ask(options, "SELECT WHERE to_regclass('system.cluster_parameters') IS NOT NULL");
  return known.ok() && !known.value().values.empty();
}

// The query's first value; empty if there is none.
std::string AskText(const RestartOptions& options, const char* query,
                    const std::vector<std::string>& parameters) {
  const Result<Rows> rows = Ask(options, query, parameters);
  return rows.ok() && !rows.value().values.empty() ? rows.value().values[0][0].value_or("") : "";
}

Status NotInForce(const std::string& pending) {
  return WrongState("not every parameter has come into force")
      .WithDetail("Still pending: " + OneLine(pending) + ".")
      .WithHint(
          "The server logs say why. Correct the value, or try again with: pgquorum cluster "
          "restart --pending");
}

// Standbys first.
Result<Members> Look(const RestartOptions& options) {
  const Result<Rows> rows = Ask(options, kMembers);
  if (!rows.ok()) {
    return WithoutExtension(rows.status());
  }
  Members members;
  for (const auto& row : rows.value().values) {
    members.push_back({row[0].value_or(""), row[1].value_or(""), row[2].value_or(""),
                       row[3].value_or(""), row[4].value_or(""), row[5].value_or("f") == "t"});
  }
  return members;
}

// Who is not well, and why; empty: nobody, and there is a primary.
std::string Complaint(const Members& members, bool standby_cluster) {
  bool primary = standby_cluster;
  for (const Member& member : members) {
    // A restart does not harm the archive, and is the only way to change archive_mode.
    if (member.status != "healthy" && member.status != "drained" &&
        !member.reason.starts_with(archive::kWarningPrefix)) {
      return member.name + " is " + member.status +
             (member.reason.empty() ? "" : ": " + member.reason);
    }
    primary = primary || member.role == "primary";
  }
  return primary ? "" : "there is no primary";
}

std::string List(const std::vector<std::string>& names, const char* separator) {
  std::string text;
  for (const std::string& name : names) {
    text += (text.empty() ? "" : separator) + name;
  }
  return text;
}

class RollingRestart {
 public:
  explicit RollingRestart(const RestartOptions& options) : options_(options) {}

  Status Plan() {
    standby_cluster_ = IsStandbyCluster(options_);
    knows_parameters_ = KnowsParameters(options_);
    if (knows_parameters_) {
      Pause(kInspectionTime);  // the caller may just have changed a file
    }
    Result<Members> members = Members();
    AwaitUntil(std::chrono::steady_clock::now() + kReconnectTime, kInterval, [&] {
      members = Look(options_);
      return !members.ok() || Complaint(members.value(), standby_cluster_).empty();
    });
    if (!members.ok()) {
      return members.status();
    }
    for (const std::string& name : options_.nodes) {
      if (Find(members.value(), name) == nullptr) {
        return InvalidArgument("there is no member \"" + name + "\"")
            .WithHint("pgquorum cluster status lists the members.");
      }
    }
    if (members.value().size() < 2) {
      return WrongState("no other node can serve during the restart")
          .WithHint("Restart the server with: pgquorum node stop, pgquorum node start");
    }
    if (const std::string complaint = Complaint(members.value(), standby_cluster_);
        !complaint.empty()) {
      return WrongState("not every node is healthy")
          .WithDetail(OneLine(complaint))
          .WithHint(
              "Nothing was restarted. Repair that node first, or remove it from the cluster.");
    }
    primary_ = standby_cluster_ ? "the other cluster" : members.value().back().name;
    for (const Member& member : members.value()) {
      const bool named = options_.nodes.empty() ||
                         std::find(options_.nodes.begin(), options_.nodes.end(), member.name) !=
                             options_.nodes.end();
      if (named && (member.pending || !options_.pending)) {
        left_.push_back(member.name);
        changes_parameters_ = changes_parameters_ || member.pending;
      }
    }
    return knows_parameters_ ? CheckStarts() : Status::Ok();
  }

  Status Run() {
    if (options_.dry_run) {
      return Status::Ok();
    }
    const auto began = std::chrono::steady_clock::now();
    if (Status s = RestartLeft(); !s.ok()) {
      return std::move(s).WithHint("To go on later: pgquorum cluster restart " + List(left_, " "));
    }
    Status finished = options_.nodes.empty() ? FinishParameters() : Status::Ok();
    total_ms_ = Milliseconds(began);
    return finished;
  }

  void Print() const {
    if (options_.json) {
      const Json document{{"restarted", restarted_},
                          {"left", left_},
                          {"primary", primary_},
                          {"duration_ms", total_ms_}};
      std::printf("%s\n", document.dump(2).c_str());
    } else if (options_.dry_run && !left_.empty()) {
      std::printf("would restart %s%s\n", List(left_, ", ").c_str(),
                  left_.back() == primary_ ? "; the last by a switchover" : "");
    } else if (restarted_.empty()) {
      std::printf("no node waits for a restart\n");
    } else {
      std::printf("%zu restarted in %lld ms; %s is the primary\n", restarted_.size(),
                  static_cast<long long>(total_ms_), primary_.c_str());
    }
  }

 private:
  static int64_t Milliseconds(SteadyTime since) {
    return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::steady_clock::now() -
                                                                 since)
        .count();
  }

  Status CheckStarts() const {
    const std::string nodes = List(left_, " ");
    AwaitUntil(After(kStartCheckTime), kInterval, [&] {
      return AskText(options_, kStartProblem, {parameters::kStartUnchecked, nodes}).empty();
    });
    const std::string problem = AskText(options_, kStartProblem, {parameters::kCannotStart, nodes});
    return problem.empty() ? Status::Ok()
                           : WrongState("a node cannot start with its new configuration")
                                 .WithDetail(OneLine(problem) + ".")
                                 .WithHint("Nothing was restarted. Correct the value first.");
  }

  // A node that has fallen back to its former values shows what the others would do.
  Status CheckRestarted() const {
    if (changes_parameters_ && !done_.empty()) {
      Pause(kInspectionTime);
    }
    const std::string pending = knows_parameters_ && !done_.empty()
                                    ? AskText(options_, kStillPending, {List(done_, " ")})
                                    : "";
    return pending.empty() ? Status::Ok() : NotInForce(pending);
  }

  // `successor`: who takes over from a primary; empty: the cluster chooses.
  Status RestartLeft(const std::string& successor = "") {
    while (!left_.empty()) {
      const std::string node = left_.front();
      if (Status s = CheckRestarted(); !s.ok()) {
        return s;
      }
      const auto step = std::chrono::steady_clock::now();
      Say("Restarting " + node);
      if (Status s = Restart(node, successor); !s.ok()) {
        return s;
      }
      left_.erase(left_.begin());
      done_.push_back(node);
      const int64_t took = Milliseconds(step);
      Say(node + " is back and healthy after " + std::to_string(took) + " ms" +
          (left_.empty() ? "" : "; left: " + List(left_, ", ")));
      restarted_.push_back(Json{{"node_id", node}, {"duration_ms", took}});
    }
    return Status::Ok();
  }

  // Brings into force what one restart of each node could not, and fails if something is left.
  Status FinishParameters() {
    if (!knows_parameters_) {
      return Status::Ok();
    }
    for (int round = 0; round < kLoweringRounds; ++round) {
      if (Status s = LowerLimits(); !s.ok()) {
        return std::move(s).WithHint("To go on later: pgquorum cluster restart --pending");
      }
    }
    const Result<Rows> pending = Ask(options_, kPending);
    if (!pending.ok() || !pending.value().values[0][0]) {
      return pending.status();
    }
    return NotInForce(pending.value().values[0][0].value_or(""));
  }

  // Restarts the nodes that can have their limits now. If there is none, moves the primary first.
  Status LowerLimits() {
    const Result<Rows> held = Ask(options_, kHeldUp);
    if (!held.ok()) {
      return held.status();
    }
    std::string target;
    for (const auto& row : held.value().values) {
      if (row[1] != "t") {
        left_.push_back(row[0].value_or(""));
      } else if (row[2] == "t" && target.empty()) {
        target = row[0].value_or("");
      }
    }
    if (!left_.empty() || target.empty() || lowered_) {
      return RestartLeft();
    }
    return MakeLowerPrimary(target);
  }

  Status MakeLowerPrimary(const std::string& target) {
    Say("Lowering limits: " + target + " starts with them and takes over, then the others restart");
    if (target == primary_) {
      left_ = {target};
      if (Status s = RestartLeft(); !s.ok()) {
        return s;
      }
    }
    const Result<Rows> allowed = Ask(options_, "SELECT system.allow_lower_limits($1)", {target});
    if (!allowed.ok()) {
      return allowed.status();
    }
    lowered_ = true;  // once: nodes with different configurations could take turns for ever
    left_ = {target, primary_};
    return RestartLeft(target);
  }

  // The role may have moved since the plan was made: what the node is now decides.
  Status Restart(const std::string& node, const std::string& successor) {
    const SteadyTime deadline = After(std::chrono::seconds(options_.timeout_s));
    const Result<Members> members = Look(options_);
    if (!members.ok()) {
      return members.status();
    }
    const Member* member = Find(members.value(), node);
    if (member == nullptr) {
      return WrongState(node + " is no longer a member");
    }
    const Status ordered = member->role == "primary" ? HandOver(successor) : Order(node);
    return ordered.ok() ? Await(node, member->boot, deadline) : ordered;
  }

  Status HandOver(const std::string& successor) const {
    Say("Making another node the primary, which restarts this one");
    FailoverOptions failover;
    failover.target = options_.target;
    failover.to = successor;
    failover.timeout_s = options_.timeout_s;
    return SwitchOver(failover).status();
  }

  Status Order(const std::string& node) const {
    Result<Connection> connection = ConnectTo(options_.target);
    if (!connection.ok()) {
      return connection.status();
    }
    static_cast<void>(connection.value().Set({{"client_min_messages", "warning"}}));
    const Result<Rows> asked =
        connection.value().Query("SELECT system.restart_node($1, make_interval(secs => $2::int))",
                                 {node, std::to_string(options_.timeout_s)});
    // The session may be one of the very server that restarts, whose worker may end first.
    const bool unanswered = SessionEnded(asked.status()) || asked.status().sqlstate() == "08007";
    return unanswered ? Status::Ok() : asked.status();
  }

  // Another start than before, and everybody healthy.
  Status Await(const std::string& node, const std::string& boot, SteadyTime deadline) {
    std::string missing;
    const bool back = AwaitUntil(deadline, kInterval, [&] {
      const Result<Members> members = Look(options_);
      if (!members.ok()) {
        missing = members.status().message();
        return false;  // the asked node restarts
      }
      const Member* member = Find(members.value(), node);
      const bool again = member != nullptr && member->boot != boot;
      missing =
          again ? Complaint(members.value(), standby_cluster_) : node + " has not started again";
      for (const Member& m : members.value()) {
        primary_ = m.role == "primary" ? m.name : primary_;
      }
      return missing.empty();
    });
    return back ? Status::Ok()
                : WrongState("not every node is healthy " + std::to_string(options_.timeout_s) +
                             " s after the restart of " + node)
                      .WithDetail(OneLine(missing));
  }

  const RestartOptions& options_;
  std::vector<std::string> left_;
  std::vector<std::string> done_;
  Json restarted_ = Json::array();
  std::string primary_;
  bool standby_cluster_ = false;
  bool knows_parameters_ = false;
  bool changes_parameters_ = false;
  bool lowered_ = false;
  int64_t total_ms_ = 0;
};

}  // namespace

Status RestartQuietly(const RestartOptions& options) {
  // The step before may have restarted a node. Plan() reports one that stays unhealthy.
  AwaitUntil(After(std::chrono::seconds(std::min(options.timeout_s, 30))), kInterval, [&] {
    const Result<Members> members = Look(options);
    return members.ok() && Complaint(members.value(), IsStandbyCluster(options)).empty();
  });
  RollingRestart restart(options);
  const Status planned = restart.Plan();
  return planned.ok() ? restart.Run() : planned;
}

Status ClusterRestart(const RestartOptions& options) {
  RollingRestart restart(options);
  if (Status planned = restart.Plan(); !planned.ok()) {
    return planned;
  }
  const Status done = restart.Run();
  if (done.ok() || options.json) {
    restart.Print();
  }
  return done;
}

}  // namespace pgquorum::cli
