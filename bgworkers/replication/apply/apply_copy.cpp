#include "bgworkers/replication/apply/apply_copy.h"

#include <libpq-fe.h>

#include <map>
#include <string>
#include <vector>

#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_references.h"
#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/origin.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr long kLookMs = 100;
constexpr int kStampColumns = 2;  // before those of the table: time, site

// Static: an error jumps over frames.
struct Copy {
  pg_conn* link = nullptr;
  std::vector<std::string> peers;  // connection strings of the sites that are neither end
  std::vector<uint32_t> tables;
  std::map<uint16_t, RepOriginId> origins;
  RelationRecord relation;
  RowRecord row;
  bool open = false;  // a transaction is, with this stamp
  TimestampTz time = 0;
  uint16_t site = 0;
};
Copy g_copy;

// ---- catalogue ---------------------------------------------------------------------------------

char* CellAt(uint64_t row, int column) {
  return SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column);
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
  SPI_execute("SELECT relation::text FROM pgquorum_internal.replicated_table ORDER BY relation",
              true, 0);
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    auto relation = static_cast<uint32_t>(strtoul(CellAt(i, 1), nullptr, 10));
    pg::Boundary([&] { g_copy.tables.push_back(relation); });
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
    OpenLink(&g_copy.link, conninfo.c_str(), "pgquorum copy");
    char* passed = AskForText(
        g_copy.link,
        psprintf("SELECT pgquorum_internal.others_have_applied('10 seconds', %u)", g->site));
    CloseLink(&g_copy.link);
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

void EndStamped() {
  if (g_copy.open) {
    g_copy.open = false;
    CommitTransactionCommand();
    g->local_end = XactLastCommitEnd;
    replorigin_session_origin = InvalidRepOriginId;
  }
}

// Rows of one transaction come one after the other as a rule, and share one here.
void BeginStamped(TimestampTz time, uint16_t site) {
  if (g_copy.open && g_copy.time == time && g_copy.site == site) {
    return;
  }
  EndStamped();
  AwaitClock(time);
  RepOriginId origin = OriginOf(site);
  replorigin_session_origin = origin;
  replorigin_session_origin_timestamp = time;
  replorigin_session_origin_lsn = InvalidXLogRecPtr;  // no position is moved
  StartTransactionCommand();
  g_copy.open = true;
  g_copy.time = time;
  g_copy.site = site;
}

ApplyContext ContextOfCopy() {
  ApplyContext context{
      g->own_site, {Hlc(static_cast<uint64_t>(g_copy.time)), {SiteId(g_copy.site), 1}}, true};
  context.discord = Discord::kSettle;
  return context;
}

void ApplyCopied() {
  ApplyContext context = ContextOfCopy();
  MemoryContext memory =
      AllocSetContextCreate(TopTransactionContext, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext before = MemoryContextSwitchTo(memory);
  ApplyRow(context, g_copy.relation, g_copy.row);
  SettleReferences(context);
  MemoryContextSwitchTo(before);
  MemoryContextDelete(memory);
}

// ---- rows --------------------------------------------------------------------------------------

void BeginRecord(Operation operation) {
  g_copy.relation.columns.clear();
  g_copy.row.operation = operation;
  g_copy.row.image.clear();
}

void AddColumn(const char* name, const char* value) {
  g_copy.relation.columns.push_back({name, false});
  g_copy.row.image.push_back(value == nullptr ? Value{Value::Kind::kNull, {}} : Value::Of(value));
}

void StampFrom(PGresult* rows, int i) {
  BeginStamped(strtoll(PQgetvalue(rows, i, 0), nullptr, 10),
               static_cast<uint16_t>(pg_strtoint32(PQgetvalue(rows, i, 1))));
}

void TakeRows(PGresult* rows, Oid) {
  for (int i = 0; i < PQntuples(rows); ++i) {
    StampFrom(rows, i);
    pg::Boundary([&] {
      BeginRecord(Operation::kInsert);
      for (int c = kStampColumns; c < PQnfields(rows); ++c) {
        AddColumn(PQfname(rows, c),
                  PQgetisnull(rows, i, c) != 0 ? nullptr : PQgetvalue(rows, i, c));
      }
    });
    ApplyCopied();
    CHECK_FOR_INTERRUPTS();
  }
}

void AddKey(Relation relation, const Key& key, const bytea* bytes) {
  TupleDesc descriptor = RelationGetDescr(relation);
  auto* values = static_cast<Datum*>(palloc0(sizeof(Datum) * static_cast<Size>(descriptor->natts)));
  KeyValues(relation, key, bytes, values);
  for (int i = 0; i < key.count; ++i) {
    Form_pg_attribute column = TupleDescAttr(descriptor, key.columns[i] - 1);
    Oid function = InvalidOid;
    bool is_varlena = false;
    getTypeOutputInfo(column->atttypid, &function, &is_varlena);
    const char* text = OidOutputFunctionCall(function, values[key.columns[i] - 1]);
    pg::Boundary([&] { AddColumn(NameStr(column->attname), text); });
  }
}

// A cell that holds bytes, in the current memory context.
bytea* BytesAt(PGresult* rows, int row, int column) {
  std::size_t size = 0;
  unsigned char* bytes =
      PQunescapeBytea(reinterpret_cast<unsigned char*>(PQgetvalue(rows, row, column)), &size);
  if (bytes == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
  }
  bytea* copy =
      cstring_to_text_with_len(reinterpret_cast<const char*>(bytes), static_cast<int>(size));
  PQfreemem(bytes);
  return copy;
}

void TakeTombstones(PGresult* rows, Oid table) {
  for (int i = 0; i < PQntuples(rows); ++i) {
    StampFrom(rows, i);
    Relation relation = table_open(table, AccessShareLock);
    Key key = KeyOf(relation);
    pg::Boundary([] { BeginRecord(Operation::kDelete); });
    AddKey(relation, key, BytesAt(rows, i, kStampColumns));
    table_close(relation, NoLock);
    ApplyCopied();
    CHECK_FOR_INTERRUPTS();
  }
}

// Rows whose state is more than two stamps: all that the member knows of each.
void TakeKnowledgeOf(PGresult* rows, Oid table) {
  for (int i = 0; i < PQntuples(rows); ++i) {
    StampFrom(rows, i);
    ApplyContext context = ContextOfCopy();
    MemoryContext memory =
        AllocSetContextCreate(TopTransactionContext, "pgquorum row", ALLOCSET_DEFAULT_SIZES);
    MemoryContext before = MemoryContextSwitchTo(memory);
    bytea* bytes = BytesAt(rows, i, kStampColumns);
    if (!PQgetisnull(rows, i, kStampColumns + 1)) {
      context.discord = Discord::kYield;
      context.reason = PQgetvalue(rows, i, kStampColumns + 1);
    }
    ApplyKnowledge(context, table, VARDATA(bytes), VARSIZE(bytes) - VARHDRSZ);
    SettleReferences(context);
    MemoryContextSwitchTo(before);
    MemoryContextDelete(memory);
    CHECK_FOR_INTERRUPTS();
  }
}

// In batches through a cursor, so that no table has to fit into memory.
void TakeCursor(const char* cursor, Oid table, void (*take)(PGresult*, Oid)) {
  static PGresult* rows = nullptr;  // outlives a jump, and is freed at the next start
  char statement[2 * NAMEDATALEN];
  snprintf(statement, sizeof(statement), "FETCH 500 FROM %s", cursor);
  int count = 0;
  do {
    PQclear(rows);
    rows = nullptr;
    rows = Ask(g_copy.link, statement, PGRES_TUPLES_OK);
    count = PQntuples(rows);
    take(rows, table);
  } while (count > 0);
  EndStamped();
  snprintf(statement, sizeof(statement), "CLOSE %s", cursor);
  PQclear(Ask(g_copy.link, statement, PGRES_COMMAND_OK));
}

void TakeAll(const char* query, Oid table, void (*take)(PGresult*, Oid)) {
  PQclear(Ask(g_copy.link, psprintf("DECLARE c NO SCROLL CURSOR FOR %s", query), PGRES_COMMAND_OK));
  TakeCursor("c", table, take);
}

// A stamp that the server has forgotten, or never had, is the oldest that there is.
constexpr char kStamp[] = "greatest(s.time, 1), s.site";
constexpr char kStampSource[] = "CROSS JOIN LATERAL pgquorum_internal.stamp_of(t.xmin) s";

// The rows of a user's table, each after its stamp. The other site plans the query as the table's
// owner, unless it still has the functions of release 0.1.0.
void TakeTable(const char* name, const char* columns, Oid table, void (*take)(PGresult*, Oid)) {
  const char* head = psprintf("SELECT %s, %s FROM", kStamp, columns);
  const char* tail = psprintf("t %s", kStampSource);
  if (AskForText(g_copy.link, "SELECT to_regproc('pgquorum_internal.plan_as_owner')") == nullptr) {
    TakeAll(psprintf("%s %s %s", head, name, tail), table, take);
    return;
  }
  char* cursors =
      AskForText(g_copy.link, psprintf("SELECT string_agg(quote_ident(c), ',')"
                                       " FROM pgquorum_internal.plan_as_owner(%s, %s, %s) c",
                                       quote_literal_cstr(name), quote_literal_cstr(head),
                                       quote_literal_cstr(tail)));
  while (const char* cursor = strsep(&cursors, ",")) {
    TakeCursor(cursor, table, take);
  }
}

// Of rows that are not in the table, deleted and displaced ones.
void CopyKept(Oid table, const char* name) {
  TakeAll(psprintf("SELECT %s, k.bytes, d.reason FROM pgquorum_internal.row_state t %s"
                   " LEFT JOIN pgquorum_internal.displaced_row d USING (relation, key) CROSS JOIN"
                   " LATERAL (SELECT pgquorum_internal.kept_knowledge(t.relation, t.key)) k(bytes)"
                   " WHERE t.relation = %s::regclass AND t.writer = '0' AND k.bytes IS NOT NULL",
                   kStamp, kStampSource, quote_literal_cstr(name)),
          table, TakeKnowledgeOf);
}

void CopyTable(Oid table) {
  static MemoryContext memory =
      AllocSetContextCreate(TopMemoryContext, "pgquorum copy", ALLOCSET_DEFAULT_SIZES);
  MemoryContextReset(memory);
  BeginOwnWork();
  SPI_execute(
      psprintf("SELECT n.nspname, c.relname, (SELECT string_agg('t.' || quote_ident(attname),"
               " ', ' ORDER BY attnum) FROM pg_catalog.pg_attribute WHERE attrelid = c.oid"
               " AND attnum > 0 AND NOT attisdropped AND attgenerated = '')"
               " FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n"
               " ON n.oid = c.relnamespace WHERE c.oid = %u",
               table),
      true, 1);
  if (SPI_processed != 1) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_TABLE),
                    errmsg("a replicated table of the group does not exist at this site")));
  }
  char* schema = MemoryContextStrdup(memory, CellAt(0, 1));
  char* name = MemoryContextStrdup(memory, CellAt(0, 2));
  char* columns = MemoryContextStrdup(memory, CellAt(0, 3));
  Relation relation = table_open(table, AccessShareLock);
  bool keeps_state = RulesOf(relation).keeps_state;
  table_close(relation, NoLock);
  EndWork();
  MemoryContextSwitchTo(memory);
  char* qualified = pstrdup(quote_qualified_identifier(schema, name));
  pg::Boundary([&] {
    g_copy.relation = RelationRecord{1, schema, name, {}};
    g_copy.row = RowRecord{};
    g_copy.row.relation = g_copy.relation.id;
  });
  CopyKept(table, qualified);
  MemoryContextSwitchTo(memory);
  if (keeps_state) {
    TakeTable(qualified, "pgquorum_internal.row_knowledge(t.tableoid, t.ctid), NULL", table,
              TakeKnowledgeOf);
    MemoryContextSwitchTo(TopMemoryContext);
    return;
  }
  TakeAll(psprintf("SELECT %s, t.key FROM pgquorum_internal.tombstone t %s"
                   " WHERE t.relation = %s::regclass",
                   kStamp, kStampSource, quote_literal_cstr(qualified)),
          table, TakeTombstones);
  MemoryContextSwitchTo(memory);
  TakeTable(qualified, columns, table, TakeRows);
  MemoryContextSwitchTo(TopMemoryContext);
}

// Rows that a failover there takes away were seen here all the same.
void RememberCopied() {
  char* seen = AskForText(g_copy.link, "SELECT pgquorum_internal.snapshot_end()::text");
  BeginOwnWork();
  SPI_execute(psprintf("UPDATE pgquorum_internal.replication_site"
                       " SET copied_lsn = greatest(copied_lsn, %s) WHERE site_id = %u",
                       quote_literal_cstr(seen), g->site),
              false, 0);
  EndWork();
}

void CopyAll() {
  ReadPlan();
  bool joins =
      IsTrue("EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgname = 'zz_pgquorum_joining')");
  if (joins) {
    AwaitPeer();
  }
  OpenLink(&g_copy.link, g->conninfo, "pgquorum copy");
  PQclear(Ask(g_copy.link, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", PGRES_COMMAND_OK));
  RememberCopied();
  for (uint32_t table : g_copy.tables) {
    CopyTable(table);
  }
  BeginStamped(GetCurrentTimestamp(), g->site);
  DisplaceOrphans(ContextOfCopy());
  EndStamped();
  if (joins) {  // what is written here before a site has its slot would never reach it
    AwaitTrue("pgquorum_internal.site_without_place() IS NULL");
  }
  BeginOwnWork();
  SPI_execute(psprintf("SELECT pgquorum_internal.finish_copy(%u)", g->site), false, 0);
  EndWork();
}

}  // namespace

bool CopyIsPending() {
  return IsTrue(
      psprintf("EXISTS (SELECT FROM pgquorum_internal.replication_site"
               " WHERE site_id = %u AND copy_pending)",
               g->site));
}

void CopyTables() {
  g_copy.open = false;
  SetState("copying");
  pg::Finally([] { CopyAll(); }, [] { CloseLink(&g_copy.link); });
  MemoryContextSwitchTo(TopMemoryContext);
}

}  // namespace pgquorum::replication::server
