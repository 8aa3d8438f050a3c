// How a worker finds its place: the catalogue here, the site at the other end, the slot there.
#include <cstdlib>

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
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_lost.h"
#include "bgworkers/replication/apply/apply_turns.h"
#include "bgworkers/replication/apply/outdated_sites.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/apply/received.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/spi_work.h"

namespace pgquorum::replication::server {

namespace {

constexpr int64_t kClockChangeMs = 100;  // that is worth being shown

void RememberSlot() {
  BeginOwnWork();
  SPI_execute(psprintf("UPDATE pgquorum_internal.replication_site SET has_slot = true"
                       " WHERE site_id = %u",
                       g->site),
              false, 0);
  EndWork();
  g->has_slot = true;
}

// The peer keeps what this site has not applied yet, from a position on that it gives once. When
// that is gone later, changes are gone.
XLogRecPtr PlaceAtPeer() {
  char* place = g->link.AskForText(psprintf("SELECT pgquorum_internal.peer_position(%u, %s)::text",
                                            g->own_site, g->has_slot ? "false" : "true"));
  if (place == nullptr) {
    SetState(kSlotLost);
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("site %u no longer keeps its changes for this site", g->site),
                    errdetail("Changes of that site that were not applied here are missing."),
                    errhint("Run system.resume_replication_site() to copy its rows again.")));
  }
  if (!g->has_slot) {
    RememberSlot();
  }
  return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(place)));
}

// A joining site is announced before its own transaction commits.
void ForgetIfJoinFailed() {
  MemoryContext memory = CurrentMemoryContext;
  BeginOwnWork();
  if (Holds("pg_catalog.to_regproc('pgquorum_internal.forget_failed_join') IS NOT NULL")) {
    SPI_execute(psprintf("SELECT pgquorum_internal.forget_failed_join(%u)", g->site), false, 0);
  }
  EndWork();
  MemoryContextSwitchTo(memory);
}

void CheckPeer() {
  char* text =
      g->link.AskForText(psprintf("SELECT site_id::text FROM pgquorum_internal.replication_group"
                                  " WHERE name = %s",
                                  quote_literal_cstr(g->group)));
  if (text == nullptr && !g->has_slot) {
    ForgetIfJoinFailed();
  }
  if (text == nullptr || pg_strtoint32(text) != g->site) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the server at the address of site %u is another site", g->site),
                    errdetail("It is site %s of the group.", text == nullptr ? "none" : text)));
  }
  char* time = g->link.AskForText(
      "SELECT (extract(epoch FROM pg_catalog.clock_timestamp())"
      " * 1000000 - 946684800000000)::bigint::text");
  NoteClock(time == nullptr ? GetCurrentTimestamp() : strtoll(time, nullptr, 10));
}

// Whoever is that site's primary now has what this site has of it, or nothing more is taken. After
// a failover its rows are taken anew: it has no place for this site, and what it decodes begins
// later (docs/design/0029).
void FollowPrimary() {
  char* primaries = g->link.AskForText("SELECT pgquorum_internal.site_primaries()::text");
  MemoryContext memory = CurrentMemoryContext;
  BeginOwnWork();
  SPI_execute(psprintf("SELECT pgquorum_internal.follow_primary(%u, %s)", g->site,
                       quote_literal_cstr(primaries)),
              false, 1);
  char* outcome = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
  outcome = outcome == nullptr ? nullptr : MemoryContextStrdup(memory, outcome);
  EndWork();
  MemoryContextSwitchTo(memory);
  XLogFlush(XactLastCommitEnd);  // before anything that this server sends is kept on disk
  if (outcome == nullptr) {
    return;
  }
  if (strcmp(outcome, "anew") != 0) {
    SetState(kDiverged);
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("this site has changes from site %u that are missing on that site's primary",
                    g->site),
             errdetail_internal("%s", outcome),
             errhint("Remove that site and join it again. Synchronous standbys within a site "
                     "prevent this.")));
  }
  g->has_slot = false;
  ereport(LOG, (errmsg("pgquorum: site %u has failed over: copying its rows again", g->site)));
}

// After a failover inside of this site, the place there may be ahead of the tables here.
void InheritAcknowledgements() {
  char* relied_on = g->link.AskForText(
      psprintf("SELECT pgquorum_internal.peer_relies_on(%u)::text", g->own_site));
  BeginOwnWork();
  SPI_execute(psprintf("SELECT pgquorum_internal.inherit_acknowledgements(%u, %s)", g->site,
                       relied_on == nullptr ? "NULL" : quote_literal_cstr(relied_on)),
              false, 0);
  EndWork();
}

}  // namespace

void NoteClock(TimestampTz theirs) {
  int64_t ahead = (theirs - GetCurrentTimestamp()) / 1'000;
  Activity& activity = g->activity;
  if (!activity.clock_is_known || std::abs(ahead - activity.clock_ahead_ms) >= kClockChangeMs) {
    activity.clock_is_known = g->activity_changed = true;
    activity.clock_ahead_ms = ahead;
  }
}

namespace {

// Whoever takes the site out of the group waits for this transaction, and then knows which process
// to end; a worker that starts later finds it gone.
bool ReadSite() {
  SPI_execute(psprintf("SELECT g.site_id::text, s.conninfo, g.name, s.has_slot::text"
                       " FROM pgquorum_internal.replication_group g,"
                       " pgquorum_internal.replication_site s"
                       " WHERE s.site_id = %u FOR KEY SHARE OF s",
                       g->site),
              false, 1);
  if (SPI_processed != 1) {
    return false;
  }
  HeapTuple row = SPI_tuptable->vals[0];
  TupleDesc descriptor = SPI_tuptable->tupdesc;
  g->own_site = static_cast<uint16_t>(pg_strtoint32(SPI_getvalue(row, descriptor, 1)));
  g->conninfo = MemoryContextStrdup(TopMemoryContext, SPI_getvalue(row, descriptor, 2));
  g->group = MemoryContextStrdup(TopMemoryContext, SPI_getvalue(row, descriptor, 3));
  g->has_slot = SPI_getvalue(row, descriptor, 4)[0] == 't';
  SPI_execute(psprintf("INSERT INTO pgquorum_internal.replication_activity AS a (site_id, state,"
                       " transactions, row_changes, conflicts, repeats, pid, reported_at)"
                       " VALUES (%u, 'connecting', 0, 0, 0, 0, %d, now())"
                       " ON CONFLICT (site_id) DO UPDATE SET pid = EXCLUDED.pid",
                       g->site, MyProcPid),
              false, 0);
  return true;
}

}  // namespace

void ReadConfiguration() {
  BeginWork();
  if (!ReadSite() && !ReadLost()) {
    ereport(LOG, (errmsg("pgquorum: site %u is not in the group, its worker ends", g->site)));
    proc_exit(0);
  }
  SPI_finish();
  PopActiveSnapshot();
  char name[NAMEDATALEN];
  OriginName(g->site, name, sizeof(name));
  g->origin = replorigin_by_name(name, true);
  if (g->origin == InvalidRepOriginId) {
    g->origin = replorigin_create(name);
  }
  CommitTransactionCommand();
  HoldPosition();
}

void Connect() {
  XLogRecPtr applied = BeginStream();
  char name[NAMEDATALEN];
  snprintf(name, sizeof(name), "pgquorum site %u", g->own_site);
  OpenLink(&g->link, g->conninfo, name, g->own_site);
  CheckPeer();
  FollowPrimary();
  XLogRecPtr place = PlaceAtPeer();
  MemoryContext memory = CurrentMemoryContext;
  InheritAcknowledgements();
  NotePeerRelease();
  MemoryContextSwitchTo(memory);
  BeginReceived(Max(place, applied));
  g->told = 0;
  g->since_heard.Start();
  g->link.Execute(psprintf("CALL pgquorum_internal.send_changes(%u, %u, %u, '%s')", kRecordVersion,
                           g->site, g->own_site, LsnText(g->received)),
                  PGRES_COPY_BOTH);
}

}  // namespace pgquorum::replication::server
