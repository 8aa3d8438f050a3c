#include "extension/router/session_statements.h"

#include "extension/router/builtins.h"

extern "C" {
#include "commands/prepare.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "tcop/tcopprot.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
}

#include "extension/router/client_identity.h"
#include "extension/router/router_questions.h"
#include "extension/router/session_pins.h"

namespace pgquorum::router::server {
namespace {

char* FromClient(const std::string& text) {
  return pstrdup(pg_client_to_server(text.c_str(), static_cast<int>(text.size())));
}

// Valid until the next call. An empty name asks for all.
const std::vector<NamedStatement>& ClientStatements(const char* name) {
  static std::vector<NamedStatement> statements;
  const char* asked = pg_server_to_client(name, static_cast<int>(strlen(name)));
  const std::string_view answer =
      AskOwnRouter(Topic::kStatements, [asked] { return std::string(asked); });
  statements = Decode<std::vector<NamedStatement>>(answer).value_or(std::vector<NamedStatement>());
  return statements;
}

Datum TypeArray(const std::vector<uint32_t>& types) {
  ArrayBuildState* array = initArrayResult(REGTYPEOID, CurrentMemoryContext, false);
  for (const Oid type : types) {
    accumArrayResult(array, ObjectIdGetDatum(type), false, REGTYPEOID, CurrentMemoryContext);
  }
  return makeArrayResult(array, CurrentMemoryContext);
}

void StoreStatementRow(const NamedStatement& statement, ReturnSetInfo& result) {
  const PreparedStatement* copy = FetchPreparedStatement(statement.server_name.c_str(), false);
  NamedRow row(result.setDesc);
  row.Set("name", CStringGetTextDatum(FromClient(statement.name)));
  row.Set("statement", CStringGetTextDatum(FromClient(statement.sql)));
  row.Set("prepare_time", TimestampTzGetDatum(statement.prepared_at));
  row.Set("parameter_types", TypeArray(statement.parameter_types));
  if (statement.result_types) {
    row.Set("result_types", TypeArray(*statement.result_types));
  }
  row.Set("from_sql", BoolGetDatum(false));
  row.Set("generic_plans",
          Int64GetDatum(copy == nullptr ? 0 : copy->plansource->num_generic_plans));
  row.Set("custom_plans", Int64GetDatum(copy == nullptr ? 0 : copy->plansource->num_custom_plans));
  row.StoreIn(result);
}

Datum OwnStatements(PGFunction next, FunctionCallInfo fcinfo) {
  next(fcinfo);
  if (CurrentClient() == 0 || IsSearchingPins()) {
    return 0;
  }
  const std::vector<NamedStatement>& statements = ClientStatements("");
  ReturnSetInfo& result = RewriteRows(fcinfo, [&statements](const NamedRow& row) {
    const char* name = TextDatumGetCString(row.Get("name"));
    const auto is_adopted = [name](const NamedStatement& own) {
      return strcmp(FromClient(own.name), name) == 0;
    };
    return DatumGetBool(row.Get("from_sql")) && std::ranges::none_of(statements, is_adopted);
  });
  for (const NamedStatement& statement : statements) {
    StoreStatementRow(statement, result);
  }
  return 0;
}

}  // namespace

bool ClientHasStatement(const char* name) {
  return !ClientStatements(name).empty();
}

void AdoptStatement(const char* name) {
  check_stack_depth();  // it may execute itself
  const std::vector<NamedStatement>& found = ClientStatements(name);
  if (found.empty()) {
    return;
  }
  ParseState* state = make_parsestate(nullptr);
  state->p_sourcetext = FromClient(found[0].sql);
  const List* parsed = pg_parse_query(state->p_sourcetext);
  if (parsed == NIL) {
    CachedPlanSource* empty = CreateCachedPlan(nullptr, state->p_sourcetext, CMDTAG_UNKNOWN);
    CompleteCachedPlan(empty, NIL, nullptr, nullptr, 0, nullptr, nullptr, 0, true);
    return StorePreparedStatement(name, empty, true);
  }
  PrepareStmt* prepare = makeNode(PrepareStmt);
  prepare->name = pstrdup(name);
  prepare->query = linitial_node(RawStmt, parsed)->stmt;
  for (const Oid type : found[0].parameter_types) {
    prepare->argtypes = lappend(prepare->argtypes, makeTypeNameFromOid(type, -1));
  }
  PushActiveSnapshot(GetTransactionSnapshot());
  PrepareQuery(state, prepare, 0, 0);
  PopActiveSnapshot();
}

void WrapStatementList() {
  AroundBuiltin<F_PG_PREPARED_STATEMENT, OwnStatements>();
}

}  // namespace pgquorum::router::server
