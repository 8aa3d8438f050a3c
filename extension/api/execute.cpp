// system.execute(statement): runs an administration statement as the caller.
#include "base/statements/parser.h"

#include "pgcommon/pg.h"

extern "C" {
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parser.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::api {
namespace {

// Plain memory: errors jump over it.
struct Translation {
  const char* query = nullptr;  // null for a statement that PostgreSQL parses
  pg::ErrorText error = {};     // no SQLSTATE: none
  std::size_t offset = 0;       // of the error, or else of an alert's condition
};

// Means the same under every value of standard_conforming_strings and backslash_quote.
std::string EscapeLiteral(const std::string& value) {
  std::string literal = "E'";
  for (const char c : value) {
    literal.append(c == '\'' || c == '\\' ? 2 : 1, c);
  }
  return literal + "'";
}

std::string QueryOf(const statements::Call& call) {
  std::string arguments;
  for (const statements::Argument& argument : call.arguments) {
    std::string values;
    for (const std::string& value : argument.values) {
      values += (values.empty() ? "" : ", ") + EscapeLiteral(value);
    }
    arguments += (arguments.empty() ? "\"" : ", \"") + argument.name + "\" => ";
    arguments += argument.is_list ? "ARRAY[" + values + "]" : values;
  }
  return "SELECT system." + call.function + "(" + arguments + ")";
}

Status Translate(const char* statement, Translation& translation) {
  const statements::Parsed parsed = statements::Parse(statement);
  if (const auto* error = std::get_if<statements::ParseError>(&parsed)) {
    pg::FillErrorText(translation.error, error->status);
    translation.offset = error->offset;
  } else if (const auto* call = std::get_if<statements::Call>(&parsed)) {
    for (const statements::Argument& argument : call->arguments) {
      translation.offset = argument.name == "condition" ? argument.offset : translation.offset;
    }
    const std::string query = QueryOf(*call);
    return pg::Try([&] { translation.query = pstrdup(query.c_str()); });
  }
  return Status::Ok();
}

struct ErrorPlace {
  const char* statement;
  int position;  // in characters, from 1; 0: where PostgreSQL's parser says
};

// Makes an error point into the statement, not into the query that called the function.
void PointIntoStatement(void* argument) {
  const auto& place = *static_cast<const ErrorPlace*>(argument);
  if (const int position = place.position != 0 ? place.position : geterrposition(); position != 0) {
    errposition(0);
    internalerrposition(position);
    internalerrquery(place.statement);
  }
}

// As a top-level statement, which ALTER SYSTEM must be. It is still refused in a transaction block.
void RunSettingStatement(const char* statement) {
  List* parsed = raw_parser(statement, RAW_PARSE_DEFAULT);
  if (list_length(parsed) != 1 || InSecurityRestrictedOperation()) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("system.execute() takes one statement, outside of restricted operations")));
  }
  auto* planned = makeNode(PlannedStmt);
  planned->commandType = CMD_UTILITY;
  planned->utilityStmt = linitial_node(RawStmt, parsed)->stmt;
  ProcessUtility(planned, statement, false, PROCESS_UTILITY_TOPLEVEL, nullptr, nullptr,
                 None_Receiver, nullptr);
}

// The function's result; null for NULL and void.
text* RunQuery(const char* query) {
  MemoryContext caller = CurrentMemoryContext;
  SPI_connect();
  SPI_execute(query, false, 0);
  const char* value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
  MemoryContextSwitchTo(caller);
  text* result = value == nullptr || *value == '\0' ? nullptr : cstring_to_text(value);
  SPI_finish();
  return result;
}

// The character that an error of system.create_alert() names in its condition; 0 if none.
int PositionInCondition(const pg::ErrorText& error) {
  constexpr std::string_view kMarker = "at character ";
  const char* marker = strstr(error.detail, kMarker.data());
  return marker == nullptr ? 0 : static_cast<int>(strtol(marker + kMarker.size(), nullptr, 10));
}

text* Execute(const char* statement) {
  Translation translation;
  pg::Boundary([&] { return Translate(statement, translation); });
  if (translation.query != nullptr && translation.offset == 0) {
    return RunQuery(translation.query);
  }
  const int skipped = pg_mbstrlen_with_len(statement, static_cast<int>(translation.offset));
  ErrorPlace place = {statement, 0};
  if (translation.query != nullptr) {
    if (pg::Attempt([&] { return pg::Try([&] { RunQuery(translation.query); }); },
                    translation.error)) {
      return nullptr;
    }
    const int position = PositionInCondition(translation.error);
    place.position = position == 0 ? 0 : skipped + position;
  } else if (strcmp(translation.error.sqlstate, "42601") == 0) {
    place.position = skipped + 1;
  }
  ErrorContextCallback callback = {error_context_stack, PointIntoStatement, &place};
  error_context_stack = &callback;
  if (translation.error.sqlstate[0] != '\0') {
    pg::Raise(translation.error);
  }
  RunSettingStatement(statement);
  error_context_stack = callback.previous;
  return nullptr;
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_FUNCTION(pgquorum_execute) {
  if (PG_ARGISNULL(0)) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("statement must not be null")));
  }
  text* result = pgquorum::api::Execute(text_to_cstring(PG_GETARG_TEXT_PP(0)));
  if (result == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(result);
}
