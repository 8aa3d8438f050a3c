#include "extension/sharding/table/upserted_row.h"

namespace pgquorum::sharding {
namespace {

struct ExpectedUpsert {
  UpsertedRow row;
  Oid relation = InvalidOid;
  SubTransactionId subtransaction = InvalidSubTransactionId;
};
ExpectedUpsert g_expected;

}  // namespace

void ExpectUpsert(const UpsertedRow& row) {
  g_expected = {row, row.row->tts_tableOid, GetCurrentSubTransactionId()};
}

UpsertedRow TakeExpectedUpsert(Oid relation) {
  const bool expected =
      g_expected.relation == relation && g_expected.subtransaction == GetCurrentSubTransactionId();
  return expected ? std::exchange(g_expected, {}).row : UpsertedRow();
}

void ForgetExpectedUpsert() {
  g_expected = {};
}

}  // namespace pgquorum::sharding
