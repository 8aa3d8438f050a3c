// pgquorum cluster remove | drain: the SQL verbs for a single member, asked of any node.
#include <cstdio>
#include <string>

#include "cli/commands.h"
#include "cli/console.h"
#include "cli/rows_json.h"
#include "cli/sql.h"

namespace pgquorum::cli {
namespace {

// Never chosen by itself, and what a new member begins with (cluster/failover/commands.h).
constexpr char kNeverPrimary[] = "0";
constexpr char kUsualPriority[] = "100";

Status SetPriority(Connection& connection, const std::string& node, const char* priority) {
  const Result<Rows> set =
      connection.Query("SELECT system.set_priority($1, $2::int)", {node, priority});
  return set.ok() ? Status::Ok() : WithoutExtension(set.status());
}

}  // namespace

Status ClusterRemove(const MemberOptions& options) {
  Result<Connection> connection = ConnectTo(options.url, options.data);
  if (!connection.ok()) {
    return connection.status();
  }
  const Result<Rows> removed =
      connection.value().Query("SELECT system.remove_member($1, make_interval(secs => $2::int))",
                               {options.node, std::to_string(options.timeout_s)});
  if (!removed.ok()) {
    return WithoutExtension(removed.status());
  }
  std::printf("%s is no longer a member\n", options.node.c_str());
  return Status::Ok();
}

Status ClusterDrain(const DrainOptions& options) {
  Result<Connection> connection = ConnectTo(options.url, options.data);
  if (!connection.ok()) {
    return connection.status();
  }
  // First of all: or the failover below, or a later one, could choose the node again.
  if (Status s = SetPriority(connection.value(), options.node,
                             options.end ? kUsualPriority : kNeverPrimary);
      !s.ok()) {
    return s;
  }
  if (options.end) {
    std::printf("%s may become the primary again\n", options.node.c_str());
    return Status::Ok();
  }
  const Result<Rows> role = connection.value().Query(
      "SELECT role FROM system.cluster_health WHERE node_id = $1", {options.node});
  if (!role.ok()) {
    return role.status();
  }
  if (!role.value().values.empty() && role.value().values[0][0] == "primary") {
    FailoverOptions failover;
    failover.data = options.data;
    failover.url = options.url;
    failover.timeout_s = options.timeout_s;
    if (Status s = ClusterFailover(failover); !s.ok()) {
      return s;
    }
  }
  std::printf(
      "%s is drained: another node is the primary, and this one will not be promoted "
      "automatically\n",
      options.node.c_str());
  return Status::Ok();
}

}  // namespace pgquorum::cli
