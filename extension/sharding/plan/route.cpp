#include "extension/sharding/plan/route.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/plan/deferred_errors.h"

extern "C" {
#include "executor/executor.h"
#include "utils/array.h"
}

namespace pgquorum::sharding {

ChunkSet ChunksOfRoute(ExprState* route, ExprContext* context, const ScanSpec& spec) {
  bool is_null = false;
  Datum value = ExecEvalExprSwitchContext(route, context, &is_null);
  ChunkSet chunks;
  if (!spec.route_is_array) {
    chunks.set(static_cast<Size>(
        KeyHash(exprType(AsNode(route->expr)), spec.chunks).ChunkOf(value, is_null)));
  } else if (!is_null) {
    ArrayType* keys = DatumGetArrayTypeP(value);
    const KeyHash hash(ARR_ELEMTYPE(keys), spec.chunks);
    for (ArrayIterator each = array_create_iterator(keys, 0, nullptr);
         array_iterate(each, &value, &is_null);) {
      chunks.set(static_cast<Size>(hash.ChunkOf(value, is_null)));
    }
  }
  return chunks.any() ? chunks : ChunkSet(1);
}

ChunkSet ExpectedChunks(ExprState* route, ExprContext* context, const ScanSpec& spec) {
  ChunkSet chunks;
  const auto find = [&] { chunks = ChunksOfRoute(route, context, spec); };
  if (spec.route_is_tentative) {
    EvaluateAhead(find);
  } else {
    find();
  }
  return chunks;
}

void RequireSameRoute(const ChunkSet& at_start, const ChunkSet& now) {
  if ((now & ~at_start).any()) {
    ereport(
        ERROR,
        (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
         errmsg("the distribution key in a condition has changed since the query began"),
         errdetail(
             "A stable function, such as current_setting(), now returns the key of another chunk."),
         errhint("Change the setting before the statement or DECLARE.")));
  }
}

}  // namespace pgquorum::sharding
