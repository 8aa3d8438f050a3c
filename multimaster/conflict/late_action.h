// The referential action for a row that was written while another site changed or deleted its
// parent (docs/design/0019-rows-that-do-not-go-together.md). The site that wrote the row carries it
// out.
#pragma once

#include <cstdint>

namespace pgquorum::replication {

enum class ForeignKeyAction : uint8_t { kNone, kCascade, kSetNull, kSetDefault };

// A reference to a value that no shown row has, and the row that had it last.
struct LostReference {
  ForeignKeyAction on_delete = ForeignKeyAction::kNone;
  ForeignKeyAction on_update = ForeignKeyAction::kNone;
  bool cleared = false;  // every site shows null or the default for it without a write
  // With neither, a copy has told that the row is gone, but not why.
  bool updated = false;           // it lost the value by an update
  bool deletion_applied = false;  // of that row, and not as the half of a key update
  bool parent_lives = false;      // in its table, or displaced
  bool parent_has_value = false;
};

enum class LateAction : uint8_t { kNone, kDelete, kTakeNewValue, kSetNull, kSetDefault };

// Which of the two actions counts. After an update, a delete reaches only rows that follow it.
bool IsOnDelete(const LostReference& reference);
// Whether the sites must stop showing the ON DELETE action for it, and displace the row.
bool MustRestrict(const LostReference& reference);
LateAction DecideLateAction(const LostReference& reference);

}  // namespace pgquorum::replication

#include "base/pure.h"
