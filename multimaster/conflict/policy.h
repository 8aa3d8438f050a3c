// What the administrator has declared about conflicts, per group, table and kind of conflict.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "multimaster/conflict/row.h"

namespace pgquorum::replication {

enum class Strategy : uint8_t {
  kLastWriterWins,  // highest stamp
  kFirstWriteWins,  // lowest stamp among concurrent versions
  kPrimary,         // the designated site's version, else the highest stamp
  kCustom,          // the user's function
  kVectorClock,     // causality decides; what is concurrent goes to the highest stamp and is logged
  kMultiValue,      // the highest stamp is shown, the others are kept beside it until resolved
  kError,           // a conflict goes to the dead letters; the row stays as it is here
  kSkip,            // the same without a dead letter. Both leave sites different until mended
};

inline constexpr std::array<std::string_view, 8> kStrategyNames = {
    "last_writer_wins", "first_write_wins", "primary", "custom",
    "vector_clock",     "multi_value",      "error",   "skip"};

std::string_view NameOf(Strategy strategy);
std::optional<Strategy> StrategyNamed(std::string_view name);

// Whether two stamps are all that it looks at.
constexpr bool IsByStamp(Strategy strategy) {
  return strategy == Strategy::kLastWriterWins || strategy == Strategy::kError ||
         strategy == Strategy::kSkip;
}

enum class ConflictKind : uint8_t {
  kNone,
  kInsertInsert,   // one key, two inserts
  kUpdateUpdate,   // the row was changed meanwhile
  kUpdateDeleted,  // the change meets a deletion that it has not seen
  kDeleteUpdated,  // the deletion meets a change that it has not seen
  kTruncated,      // the change meets a TRUNCATE that it has not seen
};
inline constexpr std::size_t kConflictKinds = 6;
inline constexpr std::array<std::string_view, kConflictKinds> kConflictNames = {
    "none",           "insert_insert",  "update_update",
    "update_deleted", "delete_updated", "update_truncated"};

// When a write and a deletion have not seen each other.
enum class DeletionRule : uint8_t {
  kByStrategy,  // like any two writes
  kWin,         // the row is gone
  kLose,        // the row stays
};

// What happens to the row that loses another unique key than the one it is addressed by.
enum class UniqueRule : uint8_t {
  kDisplace,  // it leaves the table, is kept, and returns when the key is free again
  kSetNull,   // the column becomes null
  kRename,    // the value gets a suffix made of the row's stamp
};

// What happens to a row whose parent was deleted at another site meanwhile.
enum class OrphanRule : uint8_t {
  kSetNull,       // the reference becomes null
  kCascade,       // the row goes as well
  kReviveParent,  // the parent comes back, as long as the reference stands
};

enum class KeyUpdateRule : uint8_t {
  kForbid,  // the statement fails at its site (default)
  kSplit,   // deletion of the old key and insert of the new one, with one stamp
};

struct CustomInput {
  const Image* base = nullptr;  // what both replaced, when it is one and known
  const Image* a = nullptr;     // null: deleted, as one of them may be
  const Image* b = nullptr;
  Stamp a_stamp;  // below b_stamp
  Stamp b_stamp;
};
// Must be a pure function: it runs at every site. Nothing means: delete.
using CustomFunction = std::function<std::optional<Image>(const CustomInput&)>;
// Whether an image satisfies the table's CHECK constraints.
using CheckFunction = std::function<bool(const Image&)>;

// Who decides what, by the kind of the conflict.
struct Strategies {
  Strategy strategy = Strategy::kLastWriterWins;
  // Rows of one key that were inserted separately, and whatever has been made of them since.
  std::optional<Strategy> inserts_by = {};
  std::optional<Strategy> deletions_by = {};  // a write and a deletion
  Strategy Of(ConflictKind kind) const;
};

struct TablePolicy : Strategies {
  SiteId primary;
  bool column_level = false;
  std::size_t columns = 0;
  std::size_t merging_columns = 0;
  DeletionRule deletions = DeletionRule::kByStrategy;
  CustomFunction custom;
  CheckFunction check;  // may be empty
  UniqueRule unique_rule = UniqueRule::kDisplace;
  OrphanRule orphan_rule = OrphanRule::kSetNull;
  KeyUpdateRule key_update_rule = KeyUpdateRule::kForbid;

  RowShape shape() const {
    bool by_causality = !IsByStamp(strategy);
    return {columns,
            merging_columns,
            by_causality,
            column_level,
            strategy == Strategy::kCustom,
            by_causality && inserts_by.has_value()};
  }
  // kErrInvalidValue with a hint for what does not fit together.
  Status Validate() const;
};

// A table's own strategy, or its group's.
Strategy EffectiveStrategy(Strategy group, std::optional<Strategy> table);

}  // namespace pgquorum::replication

#include "base/pure.h"
