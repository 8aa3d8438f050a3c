#include "extension/sharding/shard/numbered_rows.h"

#include <algorithm>
#include <span>

namespace pgquorum::sharding {
namespace {

struct NumberedRow {
  BlockNumber number;
  ItemPointerData tid;
};

StringInfoData g_numbered_rows = {};

}  // namespace

void RememberTid(int number, const ItemPointerData& tid) {
  if (number == 0) {
    return;
  }
  if (g_numbered_rows.data == nullptr) {
    static MemoryContextCallback forget = {[](void*) { g_numbered_rows = {}; }, nullptr, nullptr};
    InContext(TopTransactionContext, [] { initStringInfo(&g_numbered_rows); });
    MemoryContextRegisterResetCallback(TopTransactionContext, &forget);
  }
  const NumberedRow row = {static_cast<BlockNumber>(number), tid};
  appendBinaryStringInfo(&g_numbered_rows, reinterpret_cast<const char*>(&row), sizeof row);
}

ItemPointerData ResolveTid(const ItemPointerData& tid) {
  if (tid.ip_posid != InvalidOffsetNumber) {
    return tid;
  }
  const std::span rows(reinterpret_cast<const NumberedRow*>(g_numbered_rows.data),
                       static_cast<Size>(g_numbered_rows.len) / sizeof(NumberedRow));
  const BlockNumber number = ItemPointerGetBlockNumberNoCheck(&tid);
  const auto found = std::ranges::lower_bound(rows, number, {}, &NumberedRow::number);
  if (found == rows.end() || found->number != number) {
    elog(ERROR, "the transaction has written no row %u", number);
  }
  return found->tid;
}

}  // namespace pgquorum::sharding
