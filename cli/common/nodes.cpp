#include "cli/common/nodes.h"

#include <cstdlib>

#include "cli/common/console.h"
#include "cli/common/rows_json.h"
#include "pgcommon/version.h"

namespace pgquorum::cli {
namespace {

constexpr char kTooOld[] = "the extension in this database is too old for this command";

constexpr char kNodesQuery[] =
    "SELECT h.node_id, h.role, h.status, h.reason, h.host, h.port, m.raft_host, m.raft_port, "
    "m.boot_id, h.is_self, m.connected, m.raft_voter, m.data_voter, h.pending_restart, h.lag_ms "
    "FROM system.cluster_health h JOIN system.cluster_members m USING (node_id) ORDER BY 1";

Status Explain(Connection& connection, Status error) {
  if (error.sqlstate() == "42501" && error.hint().empty()) {
    return std::move(error).WithHint(
        "Reports need the role pgquorum_monitor, and changes pgquorum_operator or pgquorum_admin.");
  }
  Status missing = WithoutExtension(error);
  if (missing.message() == error.message()) {
    return error;
  }
  const Result<Rows> version = connection.Query(
      "SELECT extversion, system.version() FROM pg_catalog.pg_extension WHERE extname = "
      "'pgquorum'");
  if (!version.ok() || version.value().values.empty()) {
    return missing;
  }
  return Status::Error(error.sqlstate(), kTooOld)
      .WithDetail("It has version " + version.value().Text(0, "extversion") +
                  ", and this node runs the library of " + version.value().Text(0, "version") +
                  ": " + error.message() + ".")
      .WithHint(std::string("Upgrade every node to ") + kVersion +
                ", and then run ALTER EXTENSION pgquorum UPDATE on the primary.");
}

}  // namespace

Result<Rows> AskMember(Connection& connection, const std::string& query,
                       const std::vector<std::string>& parameters,
                       const std::function<void()>& while_waiting) {
  Result<Rows> rows = connection.Query(query, parameters, while_waiting);
  return rows.ok() ? std::move(rows) : Explain(connection, rows.status());
}

bool NeedsNewerExtension(const Status& status) {
  return status.message() == kTooOld;
}

Result<std::vector<NodeInfo>> ListNodes(Connection& connection) {
  const Result<Rows> rows = AskMember(connection, kNodesQuery);
  if (!rows.ok()) {
    return rows.status();
  }
  std::vector<NodeInfo> nodes;
  for (std::size_t i = 0; i < rows.value().values.size(); ++i) {
    const auto text = [&](const char* column) { return rows.value().Text(i, column); };
    const std::string raft_host = text("raft_host");
    const bool ipv6 = raft_host.find(':') != std::string::npos;
    nodes.push_back(
        {text("node_id"), text("role"), text("status"), text("reason"), text("host"), text("port"),
         (ipv6 ? "[" + raft_host + "]:" : raft_host + ":") + text("raft_port"), text("boot_id"),
         text("is_self") == "t", text("connected") == "t" || text("is_self") == "t",
         text("raft_voter") == "t", text("data_voter") == "t", text("pending_restart") == "t",
         std::strtod(text("lag_ms").c_str(), nullptr)});
  }
  if (nodes.empty()) {
    return WrongState("this server is not a member of a cluster")
        .WithHint("pgquorum node init and pgquorum cluster join make it one.");
  }
  return nodes;
}

Result<NodeInfo> FindNode(Connection& connection, const std::string& name) {
  const Result<std::vector<NodeInfo>> nodes = ListNodes(connection);
  if (!nodes.ok()) {
    return nodes.status();
  }
  std::vector<std::string> names;
  for (const NodeInfo& node : nodes.value()) {
    if (node.name == name) {
      return node;
    }
    names.push_back(node.name);
  }
  return InvalidArgument("there is no such member: \"" + name + "\"")
      .WithHint("The members are " + JoinWords(names, ", ") + ".");
}

std::string PairRole(Connection& connection) {
  const Result<Rows> rows = connection.Query("SELECT role FROM system.dr_status");
  return rows.ok() && !rows.value().values.empty() ? rows.value().Text(0, "role") : "";
}

Result<bool> KnowsLeader(Connection& connection) {
  const Result<Rows> rows = AskMember(
      connection, "SELECT FROM system.raft_status WHERE leader IS NOT NULL AND worker_alive");
  return rows.ok() ? Result<bool>(!rows.value().values.empty()) : rows.status();
}

Result<Connection> ConnectToNode(const Connection& through, const NodeInfo& node) {
  Result<Connection> connection = through.OpenElsewhere(node.host, node.port);
  const Result<Rows> name =
      connection.ok() ? AskMember(connection.value(), "SELECT node_id FROM system.node_status")
                      : connection.status();
  if (!name.ok()) {
    return Status::Error(name.status().sqlstate(), "could not connect to node " + node.name)
        .WithDetail(name.status().detail().empty() ? name.status().message()
                                                   : name.status().detail())
        .WithHint(
            "Run the command on that node's machine with --data, or give --url with a role that "
            "may log in there, such as a member of pgquorum_monitor or pgquorum_admin.");
  }
  // A member's address can mean another server from here, as 127.0.0.1 does.
  if (name.value().values.empty() || name.value().Text(0, "node_id") != node.name) {
    return WrongState("another server answers at the address of node " + node.name)
        .WithHint("Give an address that reaches it from here with --host or --url.");
  }
  return connection;
}

}  // namespace pgquorum::cli
