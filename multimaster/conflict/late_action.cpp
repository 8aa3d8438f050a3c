#include "multimaster/conflict/late_action.h"

#include "multimaster/bug.h"

#include "base/pure.h"

namespace pgquorum::replication {

bool IsOnDelete(const LostReference& reference) {
  const bool detached = reference.updated && reference.on_update != ForeignKeyAction::kCascade;
  return (reference.deletion_applied && !detached) ||
         PGQUORUM_REPLICATION_BUG(kUpdateTakenForDelete);
}

bool MustRestrict(const LostReference& reference) {
  const bool sets = reference.on_delete == ForeignKeyAction::kSetNull ||
                    reference.on_delete == ForeignKeyAction::kSetDefault;
  return sets && reference.on_update != reference.on_delete && !reference.parent_has_value &&
         !IsOnDelete(reference);
}

LateAction DecideLateAction(const LostReference& reference) {
  const bool deleted = IsOnDelete(reference);
  if (!deleted && !reference.updated) {
    return LateAction::kNone;
  }
  // A parent that is gone without a deletion may have another key by now.
  const bool lacks_value =
      reference.on_update == ForeignKeyAction::kCascade && !reference.parent_lives;
  if (reference.parent_has_value || (deleted ? reference.cleared : lacks_value)) {
    return LateAction::kNone;
  }
  switch (deleted ? reference.on_delete : reference.on_update) {
    case ForeignKeyAction::kCascade:
      return deleted ? LateAction::kDelete : LateAction::kTakeNewValue;
    case ForeignKeyAction::kSetNull:
      return LateAction::kSetNull;
    case ForeignKeyAction::kSetDefault:
      return LateAction::kSetDefault;
    case ForeignKeyAction::kNone:
      break;
  }
  return LateAction::kNone;
}

}  // namespace pgquorum::replication
