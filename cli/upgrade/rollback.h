// Switching a node between the data directories of two major versions. At most one of them can
// start.
#pragma once

#include "cli/node_rejoin.h"
#include "cli/server.h"

namespace pgquorum::cli {

// In the old state directory, from before the first change: also a killed upgrade can be undone.
struct UpgradeRecord {
  static constexpr char kFile[] = "upgraded";

  std::string old_bindir;
  std::string new_bindir;
  std::string new_data;
  bool primary = false;
  bool paused_failover = false;
  bool shares_files = false;  // --link, and the new server may have written to them

  std::string Format() const;
  static Result<UpgradeRecord> Parse(std::string_view text);
};

// As pg_upgrade --link does it: the control file gets another name.
Status Retire(const fs::path& data);
bool IsRetired(const fs::path& data);

Status StartWith(const std::string& bindir, const std::string& data);
Status StopIfRunning(const std::string& bindir, const std::string& data);
// Repeats the statement while the node is starting.
Status RunWhenStarted(const std::string& data, const std::string& statement);

// Without any check that the new cluster has ended.
Status ReturnToOldVersion(const LocalNode& node, const UpgradeRecord& record);

// pgquorum cluster upgrade --rollback.
Result<Output> RollBackUpgrade(const Arguments& arguments);

}  // namespace pgquorum::cli
