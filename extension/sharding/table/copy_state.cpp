#include "extension/sharding/table/copy_state.h"

#include "extension/hooks/private_structures.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/rows.h"

namespace pgquorum::sharding {
namespace {

struct CopyState {
  const void* copy = nullptr;  // only compared
  TimestampTz statement = 0;
  Oid table = InvalidOid;

  bool operator==(const CopyState&) const = default;
};
CopyState g_last_copy;

}  // namespace

void NoteCopiedRows(Relation table) {
  const CopyState now = {hooks::RunningCopy(), GetCurrentStatementStartTimestamp(), table->rd_id};
  if (now.copy != nullptr && std::exchange(g_last_copy, now) != now) {
    KeepDeadIndexesEmpty(table);
  }
}

void FlushEndedCopy() {
  if (g_last_copy.copy != nullptr && g_last_copy.copy != hooks::RunningCopy()) {
    g_last_copy = {};
    FlushInserts();
  }
}

}  // namespace pgquorum::sharding
