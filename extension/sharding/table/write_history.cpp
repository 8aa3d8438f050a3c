#include "extension/sharding/table/write_history.h"

#include <array>

namespace pgquorum::sharding {
namespace {

struct WriteHistory {
  struct Writes {
    CommandId first = InvalidCommandId;
    CommandId last = FirstCommandId;
  };
  // By a hash of the table. A collision only costs a question.
  std::array<Writes, 61> writes = {};
  CommandId last_change = FirstCommandId;
  int64 replaced_before = 0;  // a position among the kept rows
  int64 last_replaced = kNoKeptRow;

  Writes& Of(Oid relation) { return writes[relation % writes.size()]; }
};

WriteHistory g_history;

}  // namespace

void NoteNewVersion(Oid relation, CommandId command) {
  WriteHistory::Writes& writes = g_history.Of(relation);
  writes = {Min(writes.first, command), Max(writes.last, command)};
}

void NoteChange(CommandId command) {
  g_history.last_change = Max(g_history.last_change, command);
}

void NoteReplacement(const ItemPointerData& kept, CommandId command) {
  g_history.last_replaced = PositionOf(kept);
  NoteChange(command);
  g_history.replaced_before = EndOfKeptRows();
}

bool HasChangesAfter(CommandId command) {
  return g_history.last_change > command;
}

bool HasNewVersionsSince(Oid relation, CommandId command) {
  return g_history.Of(relation).last >= command;
}

bool IsLastChanged(const ItemPointerData& kept) {
  return PositionOf(kept) == g_history.last_replaced;
}

bool MayBeOwnVersion(Oid relation, const RowVersion& version) {
  return version.origin != RowOrigin::kOther &&
         g_history.Of(relation).first < Min(version.read_by, GetCurrentCommandId(false));
}

bool MayBeReplaced(const ItemPointerData& kept) {
  return PositionOf(kept) < g_history.replaced_before;
}

bool IsStillLocked(const RowVersion& version, LockTupleMode mode) {
  return version.lock >= static_cast<int>(mode) && !HasChangesAfter(version.read_by) &&
         SubTransactionIsActive(version.subtransaction);
}

void ForgetWrites() {
  g_history = {};
}

}  // namespace pgquorum::sharding
