#include "extension/sharding/table/copy_state.h"

#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/rows.h"

extern "C" {
#include "commands/copy.h"
}

namespace pgquorum::sharding {
namespace {

struct CopyState {
  const void* copy = nullptr;  // only compared
  TimestampTz statement = 0;
  Oid table = InvalidOid;

  bool operator==(const CopyState&) const = default;
};
CopyState g_last_copy;

// The innermost COPY that is reading rows, or null.
const void* RunningCopy() {
  const ErrorContextCallback* frame = error_context_stack;
  while (frame != nullptr && frame->callback != CopyFromErrorCallback) {
    frame = frame->previous;
  }
  return frame == nullptr ? nullptr : frame->arg;
}

}  // namespace

void NoteCopiedRows(Relation table) {
  const CopyState now = {RunningCopy(), GetCurrentStatementStartTimestamp(), table->rd_id};
  if (now.copy != nullptr && std::exchange(g_last_copy, now) != now) {
    KeepDeadIndexesEmpty(table);
  }
}

void FlushEndedCopy() {
  if (g_last_copy.copy != nullptr && g_last_copy.copy != RunningCopy()) {
    g_last_copy = {};
    FlushInserts();
  }
}

}  // namespace pgquorum::sharding
