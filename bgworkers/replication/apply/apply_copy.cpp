#include "bgworkers/replication/apply/apply_copy.h"

#include <map>
#include <string>
#include <vector>

#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/copy_source.h"
#include "bgworkers/replication/apply/copy_table.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

extern "C" {
#include "executor/spi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/origin.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr long kLookMs = 100;

struct PlannedTable {
  Oid id;
  std::string name;
  bool added;  // with rows that this site has not copied yet
};

// Static: an error jumps over frames.
struct Copy {
  remote::Connection link;
  std::vector<std::string> peers;  // connection strings of the sites that are neither end
  std::vector<PlannedTable> tables;
  bool everything = false;  // else only the tables that the peer has added
  std::map<uint16_t, RepOriginId> origins;
};
Copy g_copy;

// ---- catalogue ---------------------------------------------------------------------------------

char* CellAt(uint64_t row, int column) {
  return SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column);
}

// False while the database has the functions of release 0.1.0.
bool IsUpdated() {
  return Holds("pg_catalog.to_regclass('pgquorum_internal.pending_copy') IS NOT NULL");
}

bool EverythingIsPending() {
  return Holds(
      psprintf("EXISTS (SELECT FROM pgquorum_internal.replication_site"
               " WHERE site_id = %u AND copy_pending)",
               g->site));
}

void ReadPlan() {
  BeginOwnWork();
  g_copy.peers.clear();
  g_copy.tables.clear();
  SPI_execute(
      psprintf("SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id <> %u",
               g->site),
      true, 0);
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    const char* conninfo = CellAt(i, 1);
    pg::Boundary([&] { g_copy.peers.emplace_back(conninfo); });
  }
  g_copy.everything = EverythingIsPending();
  SPI_execute(IsUpdated() ? psprintf("SELECT * FROM pgquorum_internal.tables_to_copy(%u, %s)",
                                     g->site, g_copy.everything ? "true" : "false")
                          : "SELECT relation, '', false FROM pgquorum_internal.replicated_table"
                            " ORDER BY relation",
              true, 0);
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    Oid id = atooid(CellAt(i, 1));
    const char* name = CellAt(i, 2);
    bool added = CellAt(i, 3)[0] == 't';
    pg::Boundary([&] { g_copy.tables.push_back({id, name, added}); });
  }
  EndWork();
}

// ---- what has to be true before the peer is read
// -------------------------------------------------

void AwaitTrue(const char* condition) {
  while (!IsTrue(condition)) {
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

// What was committed anywhere before this site had its slots there is at the peer.
void AwaitPeer() {
  AwaitTrue("bool_and(has_slot) FROM pgquorum_internal.replication_site");
  for (const std::string& conninfo : g_copy.peers) {
    OpenLink(&g_copy.link, conninfo.c_str(), "pgquorum copy", g->own_site);
    char* passed = g_copy.link.AskForText(
        psprintf("SELECT pgquorum_internal.others_have_applied('10 seconds', %u)", g->site));
    g_copy.link.Close();
    if (passed == nullptr || passed[0] != 't') {
      ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                      errmsg("site %u has not yet applied the changes of the other sites", g->site),
                      errhint("Check system.replication_peers at that site. The copy resumes when "
                              "it has caught up.")));
    }
  }
}

// ---- stamps ------------------------------------------------------------------------------------

}  // namespace

RepOriginId OriginOf(uint16_t site) {
  auto known = g_copy.origins.find(site);
  if (known != g_copy.origins.end()) {
    return known->second;
  }
  char name[NAMEDATALEN];
  OriginName(site, name, sizeof(name));
  BeginOwnWork();
  RepOriginId origin = replorigin_by_name(name, true);
  if (origin == InvalidRepOriginId) {
    origin = replorigin_create(name);
  }
  EndWork();
  pg::Boundary([&] { g_copy.origins[site] = origin; });
  return origin;
}

namespace {

// Rows that a failover there takes away were seen here all the same.
void RememberCopied() {
  char* seen = g_copy.link.AskForText("SELECT pgquorum_internal.snapshot_end()::text");
  BeginOwnWork();
  SPI_execute(psprintf("UPDATE pgquorum_internal.replication_site"
                       " SET copied_lsn = greatest(copied_lsn, %s) WHERE site_id = %u",
                       quote_literal_cstr(seen), g->site),
              false, 0);
  EndWork();
}

// A site that cannot prepare transactions commits an added table just before the adding site does.
// That one holds the table's lock until its own rows can be seen.
void AwaitAddedTables() {
  for (const PlannedTable& table : g_copy.tables) {
    if (table.added) {
      g_copy.link.AskForText(
          psprintf("SELECT pgquorum_internal.query_as_owner(%s,"
                   " 'SELECT 1 FROM', 'LIMIT 0')",
                   quote_literal_cstr(table.name.c_str())));
    }
  }
}

void RunOwnStatement(const char* statement) {
  BeginOwnWork();
  SPI_execute(statement, false, 0);
  EndWork();
}

void CopyAll() {
  ReadPlan();
  bool joins =
      IsTrue("EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgname = 'zz_pgquorum_joining')");
  if (joins) {
    AwaitPeer();
  }
  OpenLink(&g_copy.link, g->conninfo, "pgquorum copy", g->own_site);
  AwaitAddedTables();
  g_copy.link.Execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY");
  RememberCopied();
  BeginReadingSource(&g_copy.link);
  for (const PlannedTable& table : g_copy.tables) {
    const CopyKind kind = table.added ? CopyKind::kAddedTable : CopyKind::kMissedChanges;
    CopyTable(table.id, joins ? CopyKind::kJoin : kind);
    if (table.added) {
      RunOwnStatement(psprintf(
          "UPDATE pgquorum_internal.pending_copy SET copied = true WHERE relation = %u", table.id));
    }
  }
  DisplaceCopiedOrphans();
  if (joins) {  // what is written here before a site has its slot would never reach it
    AwaitTrue("pgquorum_internal.site_without_place() IS NULL");
  }
  RunOwnStatement(psprintf("SELECT pgquorum_internal.%s(%u)",
                           g_copy.everything ? "finish_copy" : "finish_added_tables", g->site));
}

}  // namespace

bool CopyIsPending() {
  BeginOwnWork();
  bool pending = EverythingIsPending();
  if (IsUpdated()) {
    // Waits for a transaction that adds tables, which has ended this worker's predecessor.
    SPI_execute("LOCK TABLE pgquorum_internal.pending_copy IN ROW SHARE MODE", false, 0);
    SPI_execute(psprintf("SELECT FROM pgquorum_internal.pending_copy WHERE site_id = %u", g->site),
                false, 1);
    pending = pending || SPI_processed > 0;
  }
  EndWork();
  return pending;
}

bool FullCopyIsPending() {
  MemoryContext memory = CurrentMemoryContext;
  BeginOwnWork();
  const bool pending = EverythingIsPending();
  EndWork();
  MemoryContextSwitchTo(memory);
  return pending;
}

void CopyTables() {
  SetState("copying");
  pg::Finally([] { CopyAll(); }, [] { g_copy.link.Close(); });
  MemoryContextSwitchTo(TopMemoryContext);
}

}  // namespace pgquorum::replication::server
