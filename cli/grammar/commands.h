// The verbs. Each takes its parsed options and returns a Status, or an exit code where "it works,
// but the answer is no" is an answer of its own.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/status.h"
#include "cli/setup/setup_options.h"
#include "cli/common/sql.h"

namespace pgquorum::cli {

struct StartOptions : NodeOptions {
  std::string log;  // empty: server.log in the state directory
  int timeout_s = 60;
};
Status NodeStart(const StartOptions& options);

struct StopOptions : NodeOptions {
  std::string mode = "fast";
  int timeout_s = 60;
  bool dry_run = false;
};
Status NodeStop(const StopOptions& options);

struct MoveStateOptions {
  std::string data;
  std::string to;
  bool json = false;
};
Status NodeMoveState(const MoveStateOptions& options);

struct TokenOptions {
  ConnectionTarget target;
  int lifetime_s = 3600;
  int uses = 1;
  int timeout_s = 30;  // for a node that is starting
};
Result<std::string> CreateToken(const TokenOptions& options);

struct FailoverOptions {
  ConnectionTarget target;
  std::string to;            // empty: the cluster chooses
  bool immediate = false;    // without the checks of health and lag
  bool accept_loss = false;  // also without a full quorum; only with `immediate`
  int timeout_s = 60;
  bool json = false;
};
Status ClusterFailover(const FailoverOptions& options);
// The same as a step of another verb: prints no result, returns the new primary.
Result<std::string> SwitchOver(const FailoverOptions& options);

struct RestartOptions {
  ConnectionTarget target;
  std::vector<std::string> nodes;  // empty: all
  bool pending = false;            // of these, only who waits for a restart
  int timeout_s = 120;             // for each node
  bool json = false;
  bool dry_run = false;
};
Status ClusterRestart(const RestartOptions& options);
// The same as a step of another verb: prints no result.
Status RestartQuietly(const RestartOptions& options);

struct DrainOptions {
  ConnectionTarget target;
  std::string node;
  int timeout_s = 60;
  bool end = false;  // the maintenance is over
  bool dry_run = false;
};
// By the node's priority, which works in a cluster of any version. Prints no result.
Status ClusterDrain(const DrainOptions& options);

struct ForceQuorumOptions {
  std::string data;
  std::vector<std::string> nodes;  // the survivors, this one among them
  bool confirm_data_loss = false;
  bool dry_run = false;
  bool json = false;
};
Status ClusterForceQuorum(const ForceQuorumOptions& options);

}  // namespace pgquorum::cli
