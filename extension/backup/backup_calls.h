// pgBackRest has no hook between pg_backup_start() and its listing of the files, or after
// pg_backup_stop(). So in the session of a job that includes fusion tables, both calls go to the
// functions of sql/fusion/fusion_archive.sql.
#pragma once

#include "pgcommon/pg.h"

struct Query;

namespace pgquorum::backup::server {

// For a statement that the client has sent.
void RedirectBackupCalls(const Query& query);

}  // namespace pgquorum::backup::server
