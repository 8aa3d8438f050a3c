// pgquorum sandbox up --shard-groups.
#include <algorithm>

#include "cli/common/console.h"
#include "cli/sandbox/sandbox.h"
#include "cli/common/sql.h"

namespace pgquorum::cli {
namespace {

int PortAfter(const Sandbox& sandbox) {
  uint16_t last = 0;
  for (const SandboxNode& node : sandbox.nodes) {
    last =
        std::max({last, node.raft_port, node.http_port, node.router_port, node.router_read_port});
  }
  return last + 1;
}

Result<Sandbox> Started(const SandboxUpOptions& options) {
  const Status status = SandboxUp(options);
  return status.ok() ? Sandbox::Load(options.dir) : status;
}

}  // namespace

Status SandboxUpWithShards(const SandboxUpOptions& options) {
  const Result<Sandbox> coordinator = Started(options);
  if (!coordinator.ok() || options.shard_groups == 0) {
    return coordinator.status();
  }
  SandboxUpOptions next = options;
  next.nodes = options.shard_nodes != 0 ? options.shard_nodes : options.nodes;
  next.port = PortAfter(coordinator.value());
  next.fusion = next.witness = false;
  next.settings.insert(next.settings.begin(), "max_prepared_transactions=100");
  next.settings.insert(next.settings.end(),
                       {"pgquorum.router_port=0", "pgquorum.router_read_port=0"});
  for (int number = 1; number <= options.shard_groups; ++number) {
    next.dir = coordinator.value().ShardGroup(number);
    const std::string name = coordinator.value().ShardGroup(number).filename();
    Say("shard group " + name + ":");
    const Result<Sandbox> group = Started(next);
    Result<Connection> connection =
        group.ok() ? Connection::Open(coordinator.value().Url()) : group.status();
    // A standby is healthy a moment before commits wait for it.
    const Result<Rows> added =
        connection.ok()
            ? connection.value().Query("SELECT system.add_shard_group($1, $2, accept_loss => true)",
                                       {name, group.value().Url()})
            : connection.status();
    if (!added.ok()) {
      return Status(added.status())
          .WithHint("Remove the sandbox with: pgquorum sandbox down --dir " +
                    coordinator.value().dir.string());
    }
    next.port = PortAfter(group.value());
  }
  Say("coordinator: " + coordinator.value().Url());
  return Status::Ok();
}

}  // namespace pgquorum::cli
