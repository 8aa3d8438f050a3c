#include "extension/sharding/table/upserted_row.h"

#include "pgcommon/compat_executor.h"

namespace pgquorum::sharding {
namespace {

struct ExpectedUpsert {
  UpsertedRow row;
  Oid relation = InvalidOid;
  SubTransactionId subtransaction = InvalidSubTransactionId;
  int indexes = 0;
  List* policies = NIL;
  ExprState** checks = nullptr;

  void SwapWithTarget() {
    std::swap(indexes, row.target->ri_NumIndices);
    std::swap(policies, row.target->ri_WithCheckOptions);
    std::swap(checks, compat::CompiledChecks(row.target));
  }
};
ExpectedUpsert g_expected;

}  // namespace

void ExpectInsert(const UpsertedRow& row) {
  Relation table = row.target->ri_RelationDesc;
  g_expected = {row, table->rd_id, GetCurrentSubTransactionId()};
  if (const TupleConstr* constraints = table->rd_att->constr) {
    // A null check holds.
    InContext(row.row->tts_mcxt,
              [&] { g_expected.checks = NewArray<ExprState*>(constraints->num_check); });
  }
  g_expected.SwapWithTarget();
}

std::optional<ItemPointerData> TakeExpectedInsert(Oid relation) {
  if (g_expected.relation != relation ||
      g_expected.subtransaction != GetCurrentSubTransactionId()) {
    return std::nullopt;
  }
  g_expected.SwapWithTarget();
  return std::exchange(g_expected, {}).row.kept;
}

void ForgetExpectedUpsert() {
  g_expected = {};
}

}  // namespace pgquorum::sharding
