// GIN indexes on g_set, two_p_set and or_set: the elements that a set shows are its keys, compared
// by their bytes.
#include "extension/crdt/values.h"

extern "C" {
#include "access/gin.h"
#include "access/stratnum.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
}

PGQUORUM_EXPORT Datum pgquorum_crdt_texts(PG_FUNCTION_ARGS);  // sets_registers.cpp

namespace pgquorum::crdt_types {
namespace {

// Numbers of the operators in the classes of sql/crdt/crdt_operators.sql.
constexpr StrategyNumber kContains = 1;
constexpr StrategyNumber kContainsAll = 2;
constexpr StrategyNumber kOverlaps = 3;

Datum* Keys(const TextArray& texts, int32_t* count) {
  *count = texts.count;
  auto* keys = static_cast<Datum*>(palloc(sizeof(Datum) * static_cast<Size>(Max(texts.count, 1))));
  for (int i = 0; i < texts.count; ++i) {
    keys[i] = PointerGetDatum(texts.elements[i]);
  }
  return keys;
}

}  // namespace
}  // namespace pgquorum::crdt_types

using namespace pgquorum;  // lint: allow(using) C entry points

PGQUORUM_FUNCTION(pgquorum_set_gin_keys) {
  Datum elements = DirectFunctionCall1(pgquorum_crdt_texts, PG_GETARG_DATUM(0));
  auto* count = reinterpret_cast<int32_t*>(PG_GETARG_POINTER(1));
  return PointerGetDatum(
      crdt_types::Keys(crdt_types::TextsOf(DatumGetArrayTypeP(elements)), count));
}

PGQUORUM_FUNCTION(pgquorum_set_gin_wanted) {
  auto* count = reinterpret_cast<int32_t*>(PG_GETARG_POINTER(1));
  StrategyNumber strategy = PG_GETARG_UINT16(2);
  auto* mode = reinterpret_cast<int32_t*>(PG_GETARG_POINTER(6));
  if (strategy == crdt_types::kContains) {
    text* one = PG_GETARG_TEXT_PP(0);
    return PointerGetDatum(crdt_types::Keys({&one, 1}, count));
  }
  crdt_types::TextArray texts = crdt_types::TextsOf(PG_GETARG_ARRAYTYPE_P(0));
  if (strategy == crdt_types::kContainsAll && texts.count == 0) {
    *mode = GIN_SEARCH_MODE_ALL;  // every set contains nothing
  }
  return PointerGetDatum(crdt_types::Keys(texts, count));
}

PGQUORUM_FUNCTION(pgquorum_set_gin_matches) {
  const auto* found = reinterpret_cast<const bool*>(PG_GETARG_POINTER(0));
  bool any = PG_GETARG_UINT16(1) == crdt_types::kOverlaps;
  int32_t count = PG_GETARG_INT32(3);
  *reinterpret_cast<bool*>(PG_GETARG_POINTER(5)) = false;  // nothing has to be looked at again
  for (int i = 0; i < count; ++i) {
    if (found[i] == any) {
      PG_RETURN_BOOL(any);
    }
  }
  PG_RETURN_BOOL(!any);
}
