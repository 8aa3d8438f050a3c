#include "extension/replication/clean_restore.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cstdlib>
#include <ctime>
#include <utility>

extern "C" {
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "pgstat.h"
#include "storage/fd.h"
}

#include "pgcommon/dump_session.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

constexpr int kRefuseSeconds = 10;

// Its time is that of the role's last refusal in this database.
const char* RefusalFile() {
  return psprintf(PG_STAT_TMP_DIR "/pgquorum_clean_restore.%u.%u", MyDatabaseId,
                  GetAuthenticatedUserId());
}

bool DropsLikeDump(Node* node) {
  if (!IsA(node, AlterTableStmt)) {
    return IsA(node, DropStmt);
  }
  const auto* command = linitial_node(AlterTableCmd, castNode(AlterTableStmt, node)->cmds);
  return command->subtype == AT_DropConstraint ||
         (command->subtype == AT_ColumnDefault && command->def == nullptr) ||
         command->subtype == AT_DropIdentity;
}

}  // namespace

// Only a dump made with --clean begins by dropping.
void RefuseCleanRestore(Node* statement) {
  static bool restoring = false;
  if (std::exchange(restoring, pg::RestoresDump()) || !restoring || !DropsLikeDump(statement)) {
    return;
  }
  if (const char* file = RefusalFile(); OpenTransientFile(file, O_WRONLY | O_CREAT | O_TRUNC) < 0) {
    ereport(WARNING, (errcode_for_file_access(), errmsg("could not create file \"%s\": %m", file)));
  }
  ereport(
      FATAL,
      (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
       errmsg("cannot restore a dump with --clean at a multi-master site"),
       errdetail("It would drop tables at all sites, and take this one out of its group."),
       errhint("Empty the tables and restore with --data-only. For a dump of local tables alone, "
               "set PGOPTIONS='-c pgquorum.replicate_ddl=off'.")));
}

void RefuseRestOfCleanRestore() {
  static bool restoring = false;
  struct stat refusal = {};
  if (!std::exchange(restoring, pg::RestoresDump()) && restoring &&
      stat(RefusalFile(), &refusal) == 0 &&
      std::abs(std::time(nullptr) - refusal.st_mtime) < kRefuseSeconds) {
    ereport(FATAL, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("cannot restore a dump right after a restore with --clean was refused"),
                    errdetail("This session may be a parallel job of that restore."),
                    errhint("Start another restore after %d seconds.", kRefuseSeconds)));
  }
}

}  // namespace pgquorum::replication::server::schema_changes
