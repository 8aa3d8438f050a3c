#include "bgworkers/replication/apply/apply_lost.h"

#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/apply/received.h"
#include "bgworkers/replication/spi_work.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kCopyLookMs = 100;
constexpr int kKeeperIdleSeconds = 5;

bool g_is_own_keeper = false;
bool g_keeper_lacks = false;  // it has stopped before the end: its spool is damaged

XLogRecPtr LsnFrom(const char* text) {
  return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(text)));
}

void Run(const char* statement) {
  BeginOwnWork();
  SPI_execute(statement, false, 0);
  EndWork();
}

// The keeper has given back what this site lacks: it gives its rows instead, once it has all. Its
// worker copies them, and only then this site has what it lacked.
void TakeRowsInstead() {
  char* complete =
      g->link.AskForText(psprintf("SELECT (until_lsn IS NULL)::text"
                                  " FROM pgquorum_internal.departed_site WHERE site_id = %u",
                                  g->site));
  if (complete == nullptr || complete[0] != 't') {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("waits until another site has all changes of site %u", g->site)));
  }
  g->link.Close();
  Run(psprintf("SELECT pgquorum_internal.copy_instead(%u)", g->site));
  while (IsTrue("EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)")) {
    PauseApplying(kCopyLookMs);
  }
  FinishLost();
}

// This site was to have the most, but its spool has lost some. Every site applies what it has, and
// then they exchange their rows.
void PlanAgain() {
  Run(psprintf("UPDATE pgquorum_internal.departed_site SET parted = true WHERE site_id = %u",
               g->site));
  Run(psprintf("SELECT pgquorum_internal.complete_survivors(%u)", g->site));
  ereport(WARNING,
          (errmsg("pgquorum: changes of site %u between %s and %s were lost from the spool",
                  g->site, LsnText(g->received), LsnText(g->until)),
           errdetail("The sites will exchange their rows. What no other site has is lost.")));
  proc_exit(0);
}

}  // namespace

bool ReadLost() {
  SPI_execute(psprintf("SELECT g.site_id::text, s.conninfo, g.name, d.until_lsn::text,"
                       " (coalesce(d.keeper_site_id, g.site_id) = g.site_id)::text"
                       " FROM pgquorum_internal.replication_group g,"
                       " pgquorum_internal.departed_site d"
                       " LEFT JOIN pgquorum_internal.replication_site s"
                       " ON s.site_id = d.keeper_site_id"
                       " WHERE d.site_id = %u AND d.until_lsn IS NOT NULL",
                       g->site),
              true, 1);
  if (SPI_processed != 1) {
    return false;
  }
  HeapTuple row = SPI_tuptable->vals[0];
  TupleDesc descriptor = SPI_tuptable->tupdesc;
  g->own_site = static_cast<uint16_t>(pg_strtoint32(SPI_getvalue(row, descriptor, 1)));
  const char* conninfo = SPI_getvalue(row, descriptor, 2);
  g->conninfo = conninfo == nullptr ? nullptr : MemoryContextStrdup(TopMemoryContext, conninfo);
  g->group = MemoryContextStrdup(TopMemoryContext, SPI_getvalue(row, descriptor, 3));
  g->until = LsnFrom(SPI_getvalue(row, descriptor, 4));
  g_is_own_keeper = SPI_getvalue(row, descriptor, 5)[0] == 't';
  return true;
}

void ConnectToKeeper() {
  BeginOwnWork();
  bool lost = ReadLost();  // the keeper may be another one now
  EndWork();
  ApplyWithoutPeer();
  if (!lost || g->applied >= g->until) {
    FinishLost();
  }
  if (g_is_own_keeper && g->received < g->until) {
    PlanAgain();
  }
  if (g->conninfo == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the site that has more changes of site %u is gone as well", g->site)));
  }
  OpenLink(&g->link, g->conninfo, psprintf("pgquorum site %u", g->own_site), g->own_site);
  char* kept = g->link.AskForText(
      psprintf("SELECT pgquorum_internal.received_of(%u, false)::text", g->site));
  if (g_keeper_lacks || kept == nullptr || LsnFrom(kept) > g->applied) {
    TakeRowsInstead();
  }
  g->told = 0;
  g->idle_seconds = 0;
  g->since_heard.Start();
  g->link.Execute(psprintf("CALL pgquorum_internal.forward_changes(%u, %u, %u, '%s')",
                           kRecordVersion, g->site, g->own_site, LsnText(g->received)),
                  PGRES_COPY_BOTH);
}

void WatchKeeper(bool applying) {
  if (g->applied >= g->until) {
    FinishLost();
  }
  if (!applying && g->idle_seconds >= kKeeperIdleSeconds) {
    g_keeper_lacks = true;
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the site that forwards changes of site %u cannot read those after %s",
                           g->site, LsnText(g->received)),
                    errdetail("Its rows will be copied instead.")));
  }
}

// The others are told first: a site that ends in between does it all again.
void FinishLost() {
  BeginStream();
  g->link.Close();
  Run(
      psprintf("SELECT pgquorum_internal.ask_others("
               "'SELECT pgquorum_internal.has_completed(%u, %u)')",
               g->site, g->own_site));
  Run(psprintf("SELECT pgquorum_internal.has_completed(%u, %u)", g->site, g->own_site));
  ereport(LOG, (errmsg("pgquorum: applied all changes that other sites had received from site %u",
                       g->site)));
  proc_exit(0);
}

}  // namespace pgquorum::replication::server
