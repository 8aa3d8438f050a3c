// pgquorum cluster drain: maintenance by a node's priority alone.
#include <string>

#include "cli/grammar/commands.h"
#include "cli/common/console.h"
#include "cli/common/nodes.h"

namespace pgquorum::cli {
namespace {

// Never chosen by itself, and what a new member begins with (cluster/failover/commands.h).
constexpr char kNeverPrimary[] = "0";
constexpr char kUsualPriority[] = "100";

// Returns the node as it is afterwards.
Result<NodeInfo> SetPriority(const DrainOptions& options) {
  Result<Connection> connection = ConnectTo(options.target);
  Status status = connection.status();
  if (status.ok() && !options.dry_run) {
    status = AskMember(connection.value(), "SELECT system.set_priority($1, $2::int)",
                       {options.node, options.end ? kUsualPriority : kNeverPrimary})
                 .status();
  }
  return status.ok() ? FindNode(connection.value(), options.node) : status;
}

}  // namespace

Status ClusterDrain(const DrainOptions& options) {
  // First of all: or the failover below, or a later one, could choose the node again.
  const Result<NodeInfo> node = SetPriority(options);
  if (!node.ok() || options.end || options.dry_run || node.value().role != "primary") {
    return node.status();
  }
  FailoverOptions failover;
  failover.target = options.target;
  failover.timeout_s = options.timeout_s;
  const Result<std::string> primary = SwitchOver(failover);
  if (primary.ok()) {
    Say(primary.value() + " is the primary");
  }
  return primary.status();
}

}  // namespace pgquorum::cli
