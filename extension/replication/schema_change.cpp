#include "extension/replication/schema_change.h"

#include <string_view>

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "commands/tablecmds.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "parser/parse_utilcmd.h"
#include "parser/scanner.h"
#include "storage/lock.h"
#include "utils/memutils.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
}

#include "extension/replication/invalid_index.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

constexpr const char* kKindNames[] = {"table", "object", "any"};

// The last transaction that has begun a schema change.
LocalTransactionId g_schema_changed_in = InvalidLocalTransactionId;

const char* OidArray(List* oids) {
  StringInfoData text;
  initStringInfo(&text);
  ListCell* cell = nullptr;
  foreach (cell, oids) {
    appendStringInfo(&text, "%s%u", text.len > 0 ? "," : "", lfirst_oid(cell));
  }
  return text.data;
}

// The arguments that all SQL functions begin with.
const char* Arguments(const char* statement, Oid table) {
  return psprintf("%s, %s, %s, '%u'", quote_literal_cstr(statement),
                  quote_literal_cstr(GetUserNameFromId(GetUserId(), false)),
                  quote_literal_cstr(GetConfigOption("search_path", false, false)), table);
}

void SetForStatement(const char* name, const char* value) {
  set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

// Returns the level that restores the settings. DDL that the statement causes, as through an event
// trigger, is not replicated: the other sites cause it themselves.
int BeginLocalPart() {
  int level = NewGUCNestLevel();
  SetForStatement("pgquorum.replicate_ddl", "off");
  SetForStatement("track_counts", "on");  // shows which tables it writes
  if (strcmp(GetConfigOption("lock_timeout", false, false), "0") == 0) {
    SetForStatement("lock_timeout", "30s");  // the other sites hold locks meanwhile
  }
  return level;
}

const char* Begin(const char* statement, const Scope& scope, ChangeKind kind) {
  g_schema_changed_in = compat::MyLocalTransactionId();
  return pg::AskAsSuperuser(psprintf(
      "SELECT pgquorum_internal.begin_schema_change(%s, '%s', '{%s}', '{%s}', %s, '{%s}', '%u')",
      Arguments(statement, scope.table), kKindNames[static_cast<int>(kind)],
      OidArray(scope.exclusive), OidArray(scope.blocked), scope.locks_references ? "true" : "false",
      OidArray(scope.objects), scope.attached));
}

void HintAtTemporaryObjects(void* /*argument*/) {
  const int code = geterrcode();
  if (OidIsValid(LookupNamespaceNoError("pg_temp")) &&
      (code == ERRCODE_UNDEFINED_TABLE || code == ERRCODE_UNDEFINED_OBJECT ||
       code == ERRCODE_UNDEFINED_SCHEMA)) {
    errhint(
        "The statement runs at every site, so it cannot use this session's temporary objects. If "
        "it does, create ordinary ones instead, and drop them afterwards.");
  }
}

// `remote`: what the other sites run in place of the user's statement, or null.
void End(const char* begun, const char* remote) {
  CommandCounterIncrement();
  ErrorContextCallback hint = {error_context_stack, HintAtTemporaryObjects, nullptr};
  error_context_stack = &hint;
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.end_schema_change(%s, %s)",
                              quote_literal_cstr(begun),
                              remote == nullptr ? "NULL" : quote_literal_cstr(remote)));
  error_context_stack = hint.previous;
}

// Also of indexes that a site lacks: it may have failed to build one.
const char* DropIndexText(const DropStmt* drop, bool concurrently) {
  StringInfoData text;
  initStringInfo(&text);
  appendStringInfo(&text, "DROP INDEX %sIF EXISTS ", concurrently ? "CONCURRENTLY " : "");
  ListCell* cell = nullptr;
  foreach (cell, drop->objects) {
    appendStringInfo(&text, "%s%s", foreach_current_index(cell) > 0 ? ", " : "",
                     NameListToQuotedString(static_cast<List*>(lfirst(cell))));
  }
  appendStringInfoString(&text, drop->behavior == DROP_CASCADE ? " CASCADE" : "");
  return text.data;
}

bool DropsIndex(Node* node) {
  return IsA(node, DropStmt) && castNode(DropStmt, node)->removeType == OBJECT_INDEX;
}

bool IsConcurrent(Node* node) {
  return IsA(node, IndexStmt) ? castNode(IndexStmt, node)->concurrent
                              : DropsIndex(node) && castNode(DropStmt, node)->concurrent;
}

// Of a statement for which IsConcurrent() holds. False for the forms that the server refuses.
bool IsAboutUniqueIndex(Node* node) {
  if (IsA(node, IndexStmt)) {
    const auto* create = castNode(IndexStmt, node);
    return create->unique && get_rel_relkind(RangeVarGetRelid(create->relation, NoLock, true)) !=
                                 RELKIND_PARTITIONED_TABLE;
  }
  const auto* drop = castNode(DropStmt, node);
  Oid index =
      RangeVarGetRelid(makeRangeVarFromNameList(linitial_node(List, drop->objects)), NoLock, true);
  if (list_length(drop->objects) > 1 || drop->behavior == DROP_CASCADE ||
      get_rel_relkind(index) != RELKIND_INDEX) {
    return false;
  }
  HeapTuple row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
  if (row == nullptr) {
    return false;
  }
  bool unique = reinterpret_cast<Form_pg_index>(GETSTRUCT(row))->indisunique;
  ReleaseSysCache(row);
  return unique;
}

pg::UtilityCall WithOwnTree(pg::UtilityCall call) {
  call.statement = static_cast<PlannedStmt*>(copyObjectImpl(call.statement));
  return call;
}

// A unique index decides which rows a table has, so all sites get or lose it at the same moment.
pg::UtilityCall WithoutConcurrently(const pg::UtilityCall& original) {
  pg::UtilityCall call = WithOwnTree(original);
  Node* node = call.statement->utilityStmt;
  (IsA(node, IndexStmt) ? castNode(IndexStmt, node)->concurrent
                        : castNode(DropStmt, node)->concurrent) = false;
  ereport(NOTICE, (errmsg("a unique index in a replicated schema is not changed concurrently"),
                   errdetail("Writes to the table wait at all sites until this statement ends.")));
  return call;
}

// In a transaction of its own. `is_here`: the server has left it at this site already.
void LeaveInvalidIndex(const char* statement, Oid table, bool is_here) {
  AbortCurrentTransaction();
  StartTransactionCommand();
  Scope scope;
  scope.table = table;
  scope.blocked = OidIsValid(table) ? list_make1_oid(table) : NIL;
  const char* begun = Begin(statement, scope, ChangeKind::kObject);
  if (!is_here) {
    PushActiveSnapshot(GetTransactionSnapshot());
    const int level = BeginLocalPart();
    pg::RunSchemaChange(statement);
    AtEOXact_GUC(true, level);
    PopActiveSnapshot();
  }
  End(begun, nullptr);
  CommitTransactionCommand();
  StartTransactionCommand();
}

// Runs this site's part of CREATE INDEX CONCURRENTLY.
void BuildIndex(const pg::UtilityCall& call, hooks::RunUtility execute, Oid table) {
  const bool commits = IsConcurrent(call.statement->utilityStmt);
  const LocalTransactionId first = compat::MyLocalTransactionId();
  MemoryContextSwitchTo(PortalContext);  // outlives the transaction
  const char* failed = AsFailedBuild(TextOf(call));
  ErrorData* error = pg::Catch([&] { execute(call); });
  if (error == nullptr) {
    return;
  }
  // The server commits the invalid index before its build. The user gets the build's error anyway.
  if (IsFailedBuild(*error) && (!commits || compat::MyLocalTransactionId() != first)) {
    pg::Catch([&] { LeaveInvalidIndex(failed, table, commits); });
  }
  ReThrowError(error);
}

// `node`: the statement as the user has written it.
void RunOwnPart(Node* node, const pg::UtilityCall& call, hooks::RunUtility execute, Oid table) {
  if (IsA(node, IndexStmt) && IsConcurrent(node)) {
    BuildIndex(call, execute, table);
  } else {
    execute(call);
  }
}

// Outside of any transaction, and so one site after the other.
void RunConcurrently(const pg::UtilityCall& call, hooks::RunUtility execute, Oid table) {
  Node* node = call.statement->utilityStmt;
  // The statement ends the transaction, and its memory with it.
  MemoryContext caller = MemoryContextSwitchTo(PortalContext);
  const char* arguments = Arguments(TextOf(call), table);
  const char* remote = quote_literal_cstr(
      IsA(node, IndexStmt) ? TextOf(call) : DropIndexText(castNode(DropStmt, node), true));
  MemoryContextSwitchTo(caller);
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.check_index_change(%s)", arguments));
  RunOwnPart(node, call, execute, table);
  pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.finish_index_change(%s, %s)", arguments, remote));
}

// By the server's scanner: names, literals and comments may have the word too.
const char* TextWithoutConcurrently(const pg::UtilityCall& call) {
  constexpr std::string_view kKeyword = "concurrently";
  char* text = TextOf(call);
  core_yy_extra_type extra;
  core_yyscan_t scanner = scanner_init(text, &extra, &ScanKeywords, ScanKeywordTokens);
  core_YYSTYPE value;
  // Only keywords come before it.
  for (YYLTYPE at = 0; core_yylex(&value, &at, scanner) != 0;) {
    if (pg_strncasecmp(text + at, kKeyword.data(), kKeyword.size()) == 0) {
      memset(text + at, ' ', kKeyword.size());
      break;
    }
  }
  scanner_finish(scanner);
  return text;
}

// Called after the statement has run here.
const char* RemoteText(const pg::UtilityCall& call, ChangeKind kind) {
  Node* node = call.statement->utilityStmt;
  if (DropsIndex(node) && kind == ChangeKind::kObject) {
    return DropIndexText(castNode(DropStmt, node), false);
  }
  if (IsA(node, CreateTableAsStmt) && castNode(CreateTableAsStmt, node)->objtype == OBJECT_TABLE) {
    const RangeVar* name = castNode(CreateTableAsStmt, node)->into->rel;
    CommandCounterIncrement();
    return pg::AskAsSuperuser(
        psprintf("SELECT pgquorum_internal.create_table_statement('%u')",
                 get_relname_relid(name->relname, RangeVarGetCreationNamespace(name))));
  }
  // A branch is a transaction, and cannot use temporary tables.
  if (IsConcurrent(node) ||
      (IsA(node, RefreshMatViewStmt) && castNode(RefreshMatViewStmt, node)->concurrent)) {
    return TextWithoutConcurrently(call);
  }
  return nullptr;
}

}  // namespace

char* TextOf(const pg::UtilityCall& call) {
  const PlannedStmt* statement = call.statement;
  int start = Max(statement->stmt_location, 0);
  int length =
      statement->stmt_len > 0 ? statement->stmt_len : static_cast<int>(strlen(call.query)) - start;
  return pnstrdup(call.query + start, static_cast<Size>(length));
}

void BeforeWrite(Oid table) {
  if (g_schema_changed_in != compat::MyLocalTransactionId() || table < FirstNormalObjectId) {
    return;
  }
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, MyDatabaseId, table);
  if (compat::HoldsLock(tag, ShareRowExclusiveLock) ||
      compat::HoldsLock(tag, AccessExclusiveLock) || !hooks::replicated_ddl::IsReplicated(table)) {
    return;
  }
  // Until ALTER EXTENSION UPDATE, the function may be missing.
  if (SearchSysCacheExists3(PROCNAMEARGSNSP, CStringGetDatum("before_write"),
                            PointerGetDatum(buildoidvector(nullptr, 0)),
                            ObjectIdGetDatum(get_namespace_oid("pgquorum_internal", false)))) {
    pg::AskAsSuperuser("SELECT pgquorum_internal.before_write()");
  }
}

void RunAtAllSites(const pg::UtilityCall& call, hooks::RunUtility execute, const Scope& scope,
                   ChangeKind kind) {
  Node* node = call.statement->utilityStmt;
  if (XactReadOnly || RecoveryInProgress()) {
    execute(call);  // for the server's own error
    return;
  }
  if (IsConcurrent(node)) {
    PreventInTransactionBlock(
        call.context == PROCESS_UTILITY_TOPLEVEL,
        IsA(node, IndexStmt) ? "CREATE INDEX CONCURRENTLY" : "DROP INDEX CONCURRENTLY");
    if (!IsAboutUniqueIndex(node)) {
      RunConcurrently(call, execute, scope.table);
      return;
    }
  }
  pg::UtilityCall local = IsConcurrent(node) ? WithoutConcurrently(call) : WithOwnTree(call);
  const char* begun = Begin(TextOf(call), scope, kind);
  // The statement must see the rows that other sites have sent meanwhile.
  PushActiveSnapshot(GetTransactionSnapshot());
  int level = BeginLocalPart();
  RunOwnPart(node, local, execute, scope.table);
  AtEOXact_GUC(true, level);
  PopActiveSnapshot();
  End(begun, RemoteText(call, kind));
}

// Another site builds an index here with SET ROLE. Analyzing its expressions can call the owner's
// functions, which must not be able to undo that; the server restricts the rest of the build.
void RunLocally(const pg::UtilityCall& call, hooks::RunUtility execute) {
  Node* node = call.statement->utilityStmt;
  if (RunIfFailedBuild(call)) {
    return;
  }
  if (!IsA(node, IndexStmt) || !IsConcurrent(node) || GetUserId() == GetSessionUserId()) {
    execute(call);
    return;
  }
  pg::UtilityCall analyzed = WithOwnTree(call);
  auto* index = castNode(IndexStmt, analyzed.statement->utilityStmt);
  Oid table = RangeVarGetRelidExtended(index->relation, ShareUpdateExclusiveLock, 0,
                                       RangeVarCallbackOwnsRelation, nullptr);
  Oid user = InvalidOid;
  int context = 0;
  GetUserIdAndSecContext(&user, &context);
  SetUserIdAndSecContext(user, context | SECURITY_RESTRICTED_OPERATION);
  // The build commits, so the result must outlive the transaction.
  MemoryContext caller = MemoryContextSwitchTo(PortalContext);
  analyzed.statement->utilityStmt =
      reinterpret_cast<Node*>(transformIndexStmt(table, index, call.query));
  MemoryContextSwitchTo(caller);
  SetUserIdAndSecContext(user, context);
  execute(analyzed);
}

}  // namespace pgquorum::replication::server::schema_changes

// system.replicate_ddl(statement text)
PGQUORUM_FUNCTION(pgquorum_replicate_ddl) {
  using namespace pgquorum::replication::server::schema_changes;
  if (PG_ARGISNULL(0)) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("the statement is null")));
  }
  const char* statement = text_to_cstring(PG_GETARG_TEXT_PP(0));
  const char* begun = IsInGroup() ? Begin(statement, {}, ChangeKind::kAny) : nullptr;
  int level = BeginLocalPart();
  pgquorum::pg::RunSchemaChange(statement);
  AtEOXact_GUC(true, level);
  if (begun != nullptr) {
    End(begun, nullptr);
  }
  PG_RETURN_VOID();
}
