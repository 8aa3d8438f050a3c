#include "extension/member/tablespace_guard.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "commands/tablespace.h"
#include "common/file_perm.h"
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "storage/fd.h"
}

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/port.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member::tablespace_guard {
namespace {

// Those that the server refuses by itself are left to it, with its own words.
bool NeedsCheck(const CreateTableSpaceStmt& statement, const char* location) {
  struct stat found = {};
  return superuser() && !RecoveryInProgress() && !IsTransactionBlock() &&
         is_absolute_path(location) && strlen(location) < MAXPGPATH &&
         !OidIsValid(get_tablespace_oid(statement.tablespacename, true)) &&
         stat(location, &found) == 0 && S_ISDIR(found.st_mode);
}

void AskMembers(const char* location, const char* marker) {
  constexpr uint32_t kTimeoutMs = 10'000;
  shared::RequestArguments request = {};
  request.verb = shared::Verb::kCommand;
  request.timeout_ms = kTimeoutMs;
  request.user.Set(GetUserNameFromId(GetSessionUserId(), false));
  if (MyProcPort != nullptr && MyProcPort->remote_host != nullptr) {
    request.client.Set(MyProcPort->remote_host);
  }
  request.function.Set("check_tablespace");
  pg::Boundary([&] {
    shared::RowWriter rows;
    for (const auto& [name, value] : {std::pair("location", location), {"marker", marker}}) {
      rows.Text(name);
      rows.Text(value);
      rows.EndRow();
    }
    request.values_size =
        static_cast<uint32_t>(rows.bytes().copy(request.values, sizeof(request.values)));
  });
  char unchecked[sizeof(shared::RequestAnswer::text)];
  pg::ErrorText error = {};
  if (!shmem::Call(request, unchecked, sizeof(unchecked), &error)) {
    pg::Raise(error);
  }
  if (unchecked[0] != '\0') {
    ereport(WARNING, (errmsg("directory \"%s\" could not be checked on: %s", location, unchecked),
                      errhint("Create it there. A standby that lacks it stops until it exists.")));
  }
}

}  // namespace

void Check(const CreateTableSpaceStmt& statement) {
  char* location = pstrdup(statement.location);
  canonicalize_path(location);
  if (!NeedsCheck(statement, location)) {
    return;
  }
  // A node that sees this file shares the directory.
  const char* marker = psprintf("pgquorum-check-%u", pg_prng_uint32(&pg_global_prng_state));
  const char* path = psprintf("%s/%s", location, marker);
  // The server would set the permissions too, or fail for the same reason.
  if (access(location, W_OK | X_OK) != 0 &&
      chmod(location, static_cast<mode_t>(pg_dir_create_mode)) != 0) {
    return;
  }
  const int file = OpenTransientFile(path, O_WRONLY | O_CREAT | O_EXCL);
  if (file < 0) {
    ereport(ERROR, (errcode_for_file_access(), errmsg("could not create file \"%s\": %m", path)));
  }
  CloseTransientFile(file);
  pg::Finally([&] { AskMembers(location, marker); }, [&] { unlink(path); });
}

}  // namespace pgquorum::member::tablespace_guard
