// One check of the shard groups' backups, for bgworkers/consensus/tasks/shard_backups.cpp.
#include "extension/sharding/session/participant.h"
#include "extension/sharding/workers/worker.h"
#include "pgcommon/ask.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/boundary.h"

extern "C" {
#include "mb/pg_wchar.h"
}

#include <string>

namespace pgquorum::sharding {
namespace {

std::string CheckShardBackups(int interval_s) {
  const char* verdict = nullptr;
  const Status status = InTransaction([&] {
    InContext(TopMemoryContext, [&] {
      verdict = pg::AskAsSuperuser(
          psprintf("SELECT pgquorum_internal.check_shard_backups('%d s')", interval_s));
    });
  });
  if (status.sqlstate() == "42883") {
    return "run ALTER EXTENSION pgquorum UPDATE in database postgres and at every group";
  }
  return !status.ok() ? status.message() : verdict == nullptr ? "" : verdict;
}

}  // namespace
}  // namespace pgquorum::sharding

PGQUORUM_EXPORT void pgquorum_sharding_backup_check_main(Datum interval_s) {
  using namespace pgquorum;
  sharding::ConnectWorker(InvalidOid, "postgres");
  pg::PinWorkerSettings();
  sharding::SharedMemory& shared = sharding::Shared();
  pg::Boundary([&] {
    const std::string verdict = sharding::CheckShardBackups(DatumGetInt32(interval_s));
    if (!shared.has_backup_verdict) {
      const int length = pg_mbcliplen(verdict.c_str(), static_cast<int>(verdict.size()),
                                      static_cast<int>(shared.backup_verdict.size()) - 1);
      strlcpy(shared.backup_verdict.data(), verdict.c_str(), static_cast<Size>(length) + 1);
      shared.has_backup_verdict = true;
    }
  });
  sharding::DisconnectGroups();
}
