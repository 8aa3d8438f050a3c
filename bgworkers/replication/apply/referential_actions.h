// What a row's foreign keys say is to become of it when a row that it references is missing. Plain
// memory of the current context; everything here may raise.
#pragma once

#include "multimaster/conflict/row_choice.h"

#include "bgworkers/replication/apply/index_values.h"
#include "pgcommon/pg.h"

extern "C" {
#include "utils/fmgroids.h"
}

namespace pgquorum::replication::server {

// The functions of a parent's triggers that carry out actions.
inline constexpr Oid kActionFunctions[] = {F_RI_FKEY_CASCADE_DEL,    F_RI_FKEY_SETNULL_DEL,
                                           F_RI_FKEY_SETDEFAULT_DEL, F_RI_FKEY_CASCADE_UPD,
                                           F_RI_FKEY_SETNULL_UPD,    F_RI_FKEY_SETDEFAULT_UPD};
inline constexpr Oid kClearingFunctions[] = {F_RI_FKEY_SETNULL_DEL, F_RI_FKEY_SETDEFAULT_DEL};
bool HasTriggerOf(Relation relation, std::span<const Oid> functions);

struct ForeignKeyRule {
  Oid constraint;
  Oid parent;
  Oid index;  // of the parent
  char on_delete;
  char on_update;
  bool match_full;
  int count;
  AttrNumber referencing[INDEX_MAX_KEYS];
  AttrNumber referenced[INDEX_MAX_KEYS];
  Oid operators[INDEX_MAX_KEYS];
  int set_count;  // of the columns that SET NULL and SET DEFAULT assign
  AttrNumber set_columns[INDEX_MAX_KEYS];
};

// A foreign key that is not null in some row.
struct RowReference {
  ForeignKeyRule rule;
  IndexValue* value;
  Oid parent_root;
  bool deleted_with_parent;  // CASCADE, and no update of the parent would have kept the row
  int64_t shared_hash;       // of the value as the row has it; the same at all sites
  bool restricted;           // the action is ruled out (restricted_references.h)
  // kDisplace also where the action would break another constraint, or may differ between sites.
  OnMissing action;
  IndexValue* default_value;  // for kSetDefault
  Datum set_values[INDEX_MAX_KEYS];
  bool set_nulls[INDEX_MAX_KEYS];
};

// Its RowReference list. `row` has its generated columns.
List* ReferencesOf(Execution& run, TupleTableSlot* row);

// Fills the virtual slot `out` with `row` after the actions of `references`. It points into `row`.
void ClearReferences(TupleTableSlot* row, List* references, TupleTableSlot* out);
// Whether `shown` is `written` after the action.
bool IsCleared(const RowReference& reference, TupleTableSlot* written, TupleTableSlot* shown);

// Names a referenced value in the catalog. Equal values that print differently get different
// hashes, so convergence must not depend on it.
int64_t HashOfReference(const RowReference& reference, TupleTableSlot* row);
// The hashes under which `row` may be referenced by foreign keys whose trigger has one of the
// `functions`. Ends with zero.
int64_t* HashesOfParent(Relation relation, TupleTableSlot* row, std::span<const Oid> functions);
// Those of all actions that `before` has and `after` has not. `after` is null for a delete.
int64_t* VacatedHashes(Relation relation, TupleTableSlot* before, TupleTableSlot* after);

}  // namespace pgquorum::replication::server
