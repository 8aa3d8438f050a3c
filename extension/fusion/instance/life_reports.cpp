#include "extension/fusion/instance/life_reports.h"

#include "base/storage/errors.h"
#include "cachefusion/reconfig/redo_merge.h"
#include "extension/fusion/engine/memory.h"

namespace pgquorum::fusion::server {

Status BeginOwnLife(Storage& storage, const Roster& roster) {
  const StorageFiles files = Files();
  const RosterEntry& self = Member().self;
  const Result<RepairedFiles> repaired =
      RepairInstanceFiles(files.fs, files.directory, self.instance);
  if (!repaired.ok()) {
    return repaired.status();
  }
  ReportRepairs(repaired.value());
  return BeginLife(storage, files, roster.storage_id, self);
}

void ReportRecoveryProblem(const Status& problem, bool is_new) {
  if (!problem.ok() && is_new) {
    ereport(WARNING, (errmsg("could not recover a fusion instance: %s", problem.ToString().c_str()),
                      problem.hint().empty() ? 0 : errhint("%s", problem.hint().c_str())));
  }
  // Damage does not pass, so sessions get the reason instead of a timeout.
  if ((problem.sqlstate() == kErrDamaged || problem.sqlstate() == kErrRedoGap) &&
      Memory()->state.load() == OpenState::kStarting) {
    ReportState(OpenState::kFailed, problem);
  }
}

}  // namespace pgquorum::fusion::server
