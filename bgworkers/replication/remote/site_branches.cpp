// One transaction at all sites: statements run at the others in transactions of their own
// (branches), which are prepared before this one commits and end as it does.
//
// Whether a prepared branch is to be committed is what has become of this transaction. So whoever
// finds one left over, after a crash or failover of any site at any moment, asks this site
// (finish_branches.cpp, pgquorum_internal.outcome_of).
#include "bgworkers/replication/remote/site_branches.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/message.h"
#include "storage/ipc.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
}

#include "extension/replication/capture/eager_rows.h"
#include "extension/replication/capture/quorum_write.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/send/output_plugin.h"
#include "bgworkers/replication/send/standbys.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "pgcommon/stopwatch.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/ask.h"
#include "pgcommon/branch_origin.h"
#include "pgcommon/commit_notes.h"
#include "pgcommon/compat_replication.h"
#include "bgworkers/replication/transaction_events.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMaxBranches = 64;
constexpr int kNameSize = 200;  // GIDSIZE, with the zero
constexpr int kPatienceMs = 10'000;
constexpr int kCancelAfterMs = 200;
// A connection waits this long for the session's next schema change: most of the work of a new one
// is to plan our queries. DROP DATABASE waits 5 s for other sessions.
constexpr int kIdleTimeoutMs = 4'000;
constexpr int kReuseMs = 3'000;

struct Branch {
  remote::Connection link;
  char* conninfo;  // in TopMemoryContext
  bool current;    // its site is known to have this release's functions
  bool expires;    // the other site ends the connection when it is idle
  Stopwatch idle;
  char name[kNameSize];
  bool holds;     // what is to last as long as this transaction: locks, changes
  bool prepared;  // and cannot be lost
};

// Static: errors leave frames by a jump. Closed at the transaction's end, or left idle.
Branch g_branches[kMaxBranches];
int g_branch_count = 0;
// Nesting levels of this transaction: the one that owns the branches, and the deepest for which
// they have a savepoint.
int g_opened_level = 0;
int g_saved_level = 0;
// The outermost savepoint that they still have of a subtransaction that has ended; 0: none.
int g_ended_level = 0;
std::optional<bool> g_all_current;  // what AllSitesAreCurrent() has found in this transaction
int g_schema_change_level = 0;      // the one that has changed the schema; 0: none

void CloseBranches() {
  for (int i = 0; i < g_branch_count; ++i) {
    g_branches[i].link.Close();
  }
  g_branch_count = 0;
}

// Gives the branches a savepoint for each subtransaction that has begun since they were last used.
// One counts only when all have it; after an error, a rollback to the level above takes it away.
void FollowSubtransactions() {
  while (g_branch_count > 0 && g_saved_level < GetCurrentTransactionNestLevel()) {
    const char* release = g_ended_level > 0 ? psprintf("RELEASE level_%d; ", g_ended_level) : "";
    const char* statement = psprintf("%sSAVEPOINT level_%d", release, g_saved_level + 1);
    g_ended_level = 0;
    for (int i = 0; i < g_branch_count; ++i) {
      g_branches[i].link.Start(statement);
    }
    for (int i = 0; i < g_branch_count; ++i) {
      g_branches[i].link.Expect(PGRES_COMMAND_OK);
    }
    ++g_saved_level;
  }
}

bool AskWhetherCurrent() {
  constexpr char kQuestion[] = "SELECT to_regproc('pgquorum_internal.receive_changes')";
  if (g_branch_count == 0) {
    return pg::AskAsSuperuser(psprintf("SELECT 1 FROM pgquorum_internal.replication_site"
                                       " WHERE pgquorum_internal.ask_site(conninfo, %s) IS NULL",
                                       quote_literal_cstr(kQuestion))) == nullptr;
  }
  for (int i = 0; i < g_branch_count; ++i) {
    if (!g_branches[i].current) {
      FollowSubtransactions();
      g_branches[i].current = g_branches[i].link.AskForText(kQuestion) != nullptr;
    }
  }
  return std::all_of(g_branches, g_branches + g_branch_count,
                     [](const Branch& branch) { return branch.current; });
}

bool AllSitesAreCurrent() {
  if (!g_all_current.has_value()) {
    FollowTransactions();
    g_all_current = AskWhetherCurrent();
  }
  return *g_all_current;
}

// Branches are named after this transaction's number, and a crash gives numbers again that the log
// on disk does not have: somebody else's commit would then be taken for this one's.
void KeepNumber() {
  XLogFlush(compat::LogMessage(kBarrierPrefix, "", 0, false));
}

// Those that have only read end with their connections.
void PrepareBranches() {
  bool any = false;
  for (int i = 0; i < g_branch_count; ++i) {
    any = any || g_branches[i].holds;
  }
  if (!any) {
    return;
  }
  KeepNumber();
  ForceSyncCommit();  // they end as this transaction did, and a crash must not change that
  for (int i = 0; i < g_branch_count; ++i) {
    if (g_branches[i].holds) {
      g_branches[i].link.Start(psprintf("PREPARE TRANSACTION '%s'", g_branches[i].name));
    }
  }
  for (int i = 0; i < g_branch_count; ++i) {
    if (g_branches[i].holds) {
      g_branches[i].link.Expect(PGRES_COMMAND_OK);
      g_branches[i].prepared = true;
    }
  }
}

// Does not raise.
bool LeaveIdle(Branch& branch) {
  if (!branch.link.succeeded() || branch.link.transaction_status() != PQTRANS_IDLE) {
    return false;
  }
  char text[64];
  snprintf(text, sizeof(text), "SET idle_session_timeout = %d", kIdleTimeoutMs);
  branch.expires = branch.expires || branch.link.Run(text, kIdleTimeoutMs);
  branch.idle.Start();
  return branch.expires;
}

// This transaction has ended: nothing may be raised any more, and who does not answer finds out by
// itself.
void EndBranches(const char* verb) {
  for (int i = 0; i < g_branch_count; ++i) {
    if (g_branches[i].prepared) {
      char statement[kNameSize + 32];
      snprintf(statement, sizeof(statement), "%s '%s'", verb, g_branches[i].name);
      g_branches[i].link.Send(statement);
    }
  }
  Stopwatch waited = Stopwatch::Started();
  for (int i = 0; i < g_branch_count; ++i) {
    if (g_branches[i].prepared) {
      g_branches[i].link.Await(waited.LeftOf(kPatienceMs));
    }
  }
  for (int i = 0; i < g_branch_count; ++i) {
    if (!g_all_current.value_or(false) || !g_branches[i].prepared || !LeaveIdle(g_branches[i])) {
      g_branches[i].link.Close();
    }
  }
  g_branch_count = 0;
  g_all_current.reset();
}

// The commit's wait for standbys also ends on a cancel or the postmaster's death, and a session can
// turn it off. A failover could then take the commit away, so the branches are left to ask.
void CommitBranches() {
  if (std::any_of(g_branches, g_branches + g_branch_count,
                  [](const Branch& branch) { return branch.prepared; }) &&
      !AwaitSurvival(XactLastCommitEnd)) {
    CloseBranches();
    ereport(WARNING, (errmsg("the transaction has not committed at the other sites yet"),
                      errdetail("They commit it when this site's synchronous standbys have it.")));
  }
  EndBranches("COMMIT PREPARED");
}

// Does not raise. A branch that fails is closed, and the transaction can then no longer commit.
void RollBackTo(Branch& branch, int level) {
  char text[64];
  snprintf(text, sizeof(text), "ROLLBACK TO level_%d", level);
  branch.link.Cancel(kCancelAfterMs, kPatienceMs);
  if (!branch.link.Run(text, kPatienceMs) || branch.link.transaction_status() != PQTRANS_INTRANS) {
    branch.link.Close();
  }
}

RepOriginId OriginOfSite(uint16_t site, bool create) {
  char name[NAMEDATALEN];
  OriginName(site, name, sizeof(name));
  const RepOriginId origin = replorigin_by_name(name, create);
  return origin != InvalidRepOriginId ? origin : replorigin_create(name);
}

// Holds this site's origin once. That takes its place in shared memory, so that the commit cannot
// fail for the lack of one.
pg::SchemaChangeCommit ReserveOrigins(uint16_t issuer) {
  const RepOriginId own = OriginOfSite(FactsOfGroup().own_site, true);
  pg::HoldOwnOrigin(own);
  replorigin_session_reset();
  UnlockSharedObject(ReplicationOriginRelationId, own, 0, ExclusiveLock);
  return {GetCurrentTimestamp(), OriginOfSite(issuer, false), own};
}

// Puts into the name of each branch how it is to be committed, and returns that for this site.
pg::SchemaChangeCommit AgreeOnCommit() {
  if (replorigin_session_origin != InvalidRepOriginId) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("a session with a replication origin cannot change rows and the "
                           "replicated schema in one transaction"),
                    errhint("Call pg_replication_origin_session_reset() first.")));
  }
  AwaitCommitTime();
  const uint16_t site = FactsOfGroup().own_site;
  const bool with_origins = g_all_current.value_or(false);  // older SQL functions do not ask
  const pg::SchemaChangeCommit commit =
      with_origins ? ReserveOrigins(site) : pg::SchemaChangeCommit();
  for (int i = 0; with_origins && i < g_branch_count; ++i) {
    g_branches[i].link.Start(psprintf("SELECT pgquorum_internal.reserve_origins(%u)", site));
  }
  for (int i = 0; i < g_branch_count; ++i) {
    Branch& branch = g_branches[i];
    if (with_origins) {
      strlcat(branch.name, pg::CommitInBranchName(commit.time, branch.link.ExpectText()),
              kNameSize);
    }
    strlcat(branch.name, pg::kBranchWithRows, kNameSize);
  }
  return commit;
}

void BeforeCommit() {
  AgreeOnRows();  // may open branches
  const bool with_rows =
      HasChangedSchema() &&
      strcmp(pg::AskAsSuperuser("SELECT pgquorum_internal.finish_schema_change()"), "t") == 0;
  const pg::SchemaChangeCommit commit = with_rows ? AgreeOnCommit() : pg::SchemaChangeCommit();
  PrepareBranches();
  if (with_rows) {
    pg::BeginSchemaChangeCommit(commit);
  }
}

// The other site logs an error if an encrypted connection just ends.
void CloseAtExit(int, Datum) {
  for (Branch& branch : g_branches) {
    branch.link.Close();
  }
}

void Open(const char* conninfo, const char* name) {
  pg::BeforeEscape();
  if (static bool registered = false; !std::exchange(registered, true)) {
    on_proc_exit(CloseAtExit, 0);
  }
  Branch& branch = g_branches[g_branch_count++];
  strlcpy(branch.name, name, sizeof(branch.name));
  branch.holds = branch.prepared = false;
  g_opened_level = g_saved_level = GetCurrentTransactionNestLevel();
  g_ended_level = 0;
  g_all_current.reset();  // a site may have joined before the caller's lock
  if (branch.link.is_open() && !branch.idle.HasRun(kReuseMs) &&
      strcmp(branch.conninfo, conninfo) == 0 &&
      branch.link.Run("DISCARD SEQUENCES; DEALLOCATE ALL; BEGIN", kIdleTimeoutMs)) {
    return;
  }
  branch.link.Close();
  branch.current = branch.expires = false;
  if (char* old = std::exchange(branch.conninfo, MemoryContextStrdup(TopMemoryContext, conninfo))) {
    pfree(old);
  }
  OpenLink(&branch.link, conninfo, "pgquorum");
  branch.link.Execute("BEGIN");
}

}  // namespace

void EndTransactionOfBranches(XactEvent event) {
  if (HasChangedSchema() && (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT)) {
    g_schema_change_level = 0;
    pg::EndSchemaChangeCommit();
  }
  switch (event) {
    case XACT_EVENT_PRE_COMMIT:
      BeforeCommit();
      break;
    case XACT_EVENT_PRE_PREPARE:
      if (g_branch_count > 0 || HasChangedSchema() || HasEagerRows()) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("a transaction that other sites take part in cannot be prepared")));
      }
      break;
    case XACT_EVENT_PREPARE:
      g_all_current.reset();
      break;
    case XACT_EVENT_COMMIT:
      CommitBranches();
      break;
    case XACT_EVENT_ABORT:
      ForgetEagerRows();
      EndBranches("ROLLBACK PREPARED");
      break;
    default:
      break;
  }
}

void EndSubtransactionOfBranches(SubXactEvent event) {
  int level = GetCurrentTransactionNestLevel();
  if (event != SUBXACT_EVENT_COMMIT_SUB && event != SUBXACT_EVENT_ABORT_SUB) {
    return;
  }
  if (level == g_schema_change_level) {
    g_schema_change_level = event == SUBXACT_EVENT_COMMIT_SUB ? level - 1 : 0;
  }
  if (level > g_saved_level) {
    return;
  }
  if (event == SUBXACT_EVENT_ABORT_SUB && level == g_opened_level) {
    CloseBranches();
  }
  for (int i = 0; event == SUBXACT_EVENT_ABORT_SUB && i < g_branch_count; ++i) {
    RollBackTo(g_branches[i], level);
  }
  g_ended_level = level > g_opened_level ? level : g_ended_level;
  g_saved_level = level - 1;
  g_opened_level = Min(g_opened_level, g_saved_level);
}

bool HasChangedSchema() {
  return g_schema_change_level > 0;
}

void RunInBranches(const char* statement) {
  FollowSubtransactions();
  for (int i = 0; i < g_branch_count; ++i) {
    g_branches[i].holds = true;
    g_branches[i].link.Start(statement);
  }
  for (int i = 0; i < g_branch_count; ++i) {
    g_branches[i].link.ExpectText();
  }
}

}  // namespace pgquorum::replication::server

// Opens branches at other sites, under names that are unique in their servers.
PGQUORUM_FUNCTION(pgquorum_open_branches) {
  using namespace pgquorum::replication::server;
  FollowTransactions();
  Datum* places = nullptr;
  Datum* names = nullptr;
  int count = 0;
  int name_count = 0;
  deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), TEXTOID, -1, false, TYPALIGN_INT, &places, nullptr,
                    &count);
  deconstruct_array(PG_GETARG_ARRAYTYPE_P(1), TEXTOID, -1, false, TYPALIGN_INT, &names, nullptr,
                    &name_count);
  if (!superuser() || g_branch_count > 0 || count != name_count || count > kMaxBranches) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("branches at other sites cannot be opened")));
  }
  for (int i = 0; i < count; ++i) {
    Open(TextDatumGetCString(places[i]), TextDatumGetCString(names[i]));
  }
  PG_RETURN_VOID();
}

// Has pgquorum_internal.finish_schema_change() called before this transaction commits.
PGQUORUM_FUNCTION(pgquorum_note_schema_change) {
  using namespace pgquorum::replication::server;
  FollowTransactions();
  if (!HasChangedSchema()) {
    g_schema_change_level = GetCurrentTransactionNestLevel();
  }
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_has_changed_schema) {
  PG_RETURN_BOOL(pgquorum::replication::server::HasChangedSchema());
}

// Whether all other sites have this release's functions. Only then does the transaction
// give its rows a timestamp, and keep its connections.
PGQUORUM_FUNCTION(pgquorum_all_sites_are_current) {
  PG_RETURN_BOOL(pgquorum::replication::server::AllSitesAreCurrent());
}

// pgquorum_internal.reserve_origins(issuer integer), in a branch: for pg::CommitInBranchName().
PGQUORUM_FUNCTION(pgquorum_reserve_origins) {
  const auto commit =
      pgquorum::replication::server::ReserveOrigins(static_cast<uint16_t>(PG_GETARG_INT32(0)));
  PG_RETURN_TEXT_P(cstring_to_text(psprintf("%u %u", commit.issuer, commit.own)));
}

// Whether this transaction has any.
PGQUORUM_FUNCTION(pgquorum_has_branches) {
  PG_RETURN_BOOL(pgquorum::replication::server::g_branch_count > 0);
}

// The first value of a statement in the first branches, or all; they work at the same time. Whether
// it only reads, so that nothing of it has to outlive the connection.
PGQUORUM_FUNCTION(pgquorum_run_in_branches) {
  using namespace pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may run statements at another site")));
  }
  char* statement = text_to_cstring(PG_GETARG_TEXT_PP(0));
  int count = PG_ARGISNULL(1) ? g_branch_count : Min(PG_GETARG_INT32(1), g_branch_count);
  auto* answers = static_cast<Datum*>(palloc0(sizeof(Datum) * static_cast<Size>(Max(count, 1))));
  auto* nulls = static_cast<bool*>(palloc0(sizeof(bool) * static_cast<Size>(Max(count, 1))));
  FollowSubtransactions();
  for (int i = 0; i < count; ++i) {
    g_branches[i].holds = g_branches[i].holds || !PG_GETARG_BOOL(2);
    g_branches[i].link.Start(statement);
  }
  for (int i = 0; i < count; ++i) {
    char* answer = g_branches[i].link.ExpectText();
    nulls[i] = answer == nullptr;
    answers[i] = answer == nullptr ? Datum(0) : CStringGetTextDatum(answer);
  }
  int lower = 1;
  PG_RETURN_ARRAYTYPE_P(construct_md_array(answers, nulls, count == 0 ? 0 : 1, &count, &lower,
                                           TEXTOID, -1, false, TYPALIGN_INT));
}

// A statement as another role. Whatever functions it calls cannot become the session's user, who is
// a superuser.
PGQUORUM_FUNCTION(pgquorum_run_as) {
  using namespace pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may run statements as another role")));
  }
  Oid role = get_role_oid(NameStr(*PG_GETARG_NAME(0)), false);
  char* statement = text_to_cstring(PG_GETARG_TEXT_PP(1));
  SavedUser caller = SwitchToRole(role);
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  int result = SPI_execute(statement, false, 0);
  if (result < 0) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("the statement cannot run at all sites"),
                    errdetail_internal("%s", SPI_result_code_string(result))));
  }
  SPI_finish();
  RestoreUser(caller);
  PG_RETURN_VOID();
}
