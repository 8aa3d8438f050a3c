#include "extension/sharding/plan/deferred_errors.h"

#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/session/fragment.h"

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

// No setting can have this name, so current_setting() fails and quotes it, in any release.
const char* Marker(int parameter) {
  return psprintf("value %d failed at the coordinator", parameter);
}

}  // namespace

// A function may invent codes. Holding those back is safe: they are raised if the value is needed.
bool IsErrorOfValue(const ErrorData* error) {
  static constexpr auto kOfServer =
      std::to_array<std::string_view>({"08", "0A", "25", "40", "53", "54", "55", "57", "58", "XX"});
  const std::string_view sqlstate = unpack_sql_state(error->sqlerrcode);
  return std::ranges::find(kOfServer, sqlstate.substr(0, 2)) == kOfServer.end();
}

const char* WithFailingParameters(const char* sql, const List* deferred) {
  for (const DeferredError* each : Each<DeferredError>(deferred)) {
    const int number = each->parameter;
    // One server evaluates a value for its estimates only if the plan knows all arguments.
    const char* name =
        psprintf("(%s'%s')", HasParameter(each->value) ? "SELECT " : "", Marker(number));
    sql = ReplaceParameter(
        sql, number,
        psprintf("(CASE WHEN pg_catalog.current_setting(%s) IS NULL THEN $%d ELSE $%d END)", name,
                 number, number));
  }
  return sql;
}

ErrorData* OriginalError(const List* deferred, ErrorData* failure) {
  for (const DeferredError* each : Each<DeferredError>(deferred)) {
    if (failure->sqlerrcode == ERRCODE_UNDEFINED_OBJECT &&
        strstr(failure->message, Marker(each->parameter)) != nullptr) {
      return each->error;
    }
  }
  return failure;
}

}  // namespace pgquorum::sharding
