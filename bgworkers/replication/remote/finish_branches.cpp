#include "bgworkers/replication/remote/finish_branches.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/stopwatch.h"

#include "pgcommon/branch_origin.h"
#include "pgcommon/guard.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/twophase.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr int kNameSize = 200;
constexpr int kAskAgainMs = 3'000;

Stopwatch g_since_asked;  // whoever knows does not answer yet

// The name of one, and whether it is to be committed.
bool FindBranch(char* name, bool* commit) {
  const bool installed = BeginWorkOnExtension();
  bool found = false;
  RunRepeated(
      "SELECT EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts WHERE gid ~ '^pgquorum branch ')",
      true, 1);
  bool is_null = false;
  if (installed &&
      DatumGetBool(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &is_null))) {
    SPI_execute("SELECT gid, committed::text FROM pgquorum_internal.ended_branches()", false, 1);
    g_since_asked.Start();
    if (SPI_processed > 0) {
      HeapTuple row = SPI_tuptable->vals[0];
      strlcpy(name, SPI_getvalue(row, SPI_tuptable->tupdesc, 1), kNameSize);
      *commit = SPI_getvalue(row, SPI_tuptable->tupdesc, 2)[0] == 't';
      found = true;
      g_since_asked = Stopwatch();
    }
  }
  EndWork();
  return found;
}

}  // namespace

void FinishBranches() {
  char name[kNameSize];
  bool commit = false;
  while (g_since_asked.HasRun(kAskAgainMs) && FindBranch(name, &commit)) {
    StartTransactionCommand();
    if (pg::IsBranchWithRows(name)) {
      pg::BeginSchemaChangeCommit(pg::CommitOfBranch(name));
    }
    pg::Finally([&] { FinishPreparedTransaction(name, commit); }, pg::EndSchemaChangeCommit);
    CommitTransactionCommand();
    ereport(LOG,
            (errmsg("pgquorum: a transaction of another site that was left prepared here is %s",
                    commit ? "committed" : "rolled back")));
  }
}

}  // namespace pgquorum::replication::server
