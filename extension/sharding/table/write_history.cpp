#include "extension/sharding/table/write_history.h"

#include <array>

namespace pgquorum::sharding {
namespace {

struct WriteHistory {
  struct FirstWrite {
    CommandId command = InvalidCommandId;
  };
  // By a hash of the table. A collision only costs a question.
  std::array<FirstWrite, 61> first_writes = {};
  CommandId last_change = FirstCommandId;
  int64 replaced_before = 0;  // a position among the kept rows

  CommandId& FirstWriteOf(Oid relation) {
    return first_writes[relation % first_writes.size()].command;
  }
};

WriteHistory g_history;

}  // namespace

void NoteNewVersion(Oid relation, CommandId command) {
  CommandId& first = g_history.FirstWriteOf(relation);
  first = Min(first, command);
}

void NoteChange(CommandId command) {
  g_history.last_change = Max(g_history.last_change, command);
}

void NoteReplacement(CommandId command) {
  NoteChange(command);
  g_history.replaced_before = EndOfKeptRows();
}

bool HasChangesAfter(CommandId command) {
  return g_history.last_change > command;
}

bool MayBeOwnVersion(Oid relation, const ItemPointerData& kept) {
  const CommandId first = g_history.FirstWriteOf(relation);
  if (first >= GetCurrentCommandId(false)) {
    return false;
  }
  CommandId read_by = InvalidCommandId;
  MemoryContext scratch = NewContext(CurrentMemoryContext);
  InContext(scratch, [&] { read_by = KeptRow(kept).read_by; });
  MemoryContextDelete(scratch);
  return first < read_by;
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
