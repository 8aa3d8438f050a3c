// Switching a node between the data directories of two major versions. At most one of them can
// start.
#pragma once

#include "cli/node/node_rejoin.h"
#include "cli/common/server.h"
#include "cli/upgrade/upgrade_record.h"

namespace pgquorum::cli {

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
