#include "extension/fusion/table/large_pointer.h"

#include "extension/fusion/table/table_am.h"

extern "C" {
#include "utils/lsyscache.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

// 2^32 times the fractions of the golden ratio and of the root of two. The multiples of such
// numbers keep apart: segments whose numbers differ by n have offsets about 2^30 / n blocks apart
// or more.
constexpr uint32_t kSegmentStep = 0x9E3779B9;
constexpr uint32_t kTruncationStep = 0x6A09E667;

// Parallel workers compute the same: a transaction that has truncated a segment starts none.
uint32_t OffsetOf(Relation rel) {
  const uint64_t segment = SegmentOf(rel);
  const auto& truncations = Use().mine.truncations;
  const auto found = truncations.find(segment);
  const uint32_t count = found == truncations.end() ? 0 : found->second;
  return static_cast<uint32_t>(segment) * kSegmentStep + count * kTruncationStep;
}

}  // namespace

Oid ValueIdOf(Relation rel, uint32_t head) {
  Engine& engine = Use();
  // Also keeps VACUUM from freeing the chain of a row that was read without a snapshot.
  Announce(engine);
  pg::Boundary([&] { engine.mine.large_value_tables.insert(RelationGetRelid(rel)); });
  return head + OffsetOf(rel);
}

uint32_t HeadOfValue(Relation rel, Oid value_id) {
  const uint32_t head = value_id - OffsetOf(rel);
  if (head >= TableBytes(rel) / kPageBytes) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("a large value of table \"%s\" no longer exists", RelationGetRelationName(rel)),
             errdetail("The table was truncated or rewritten after the value was selected."),
             errhint("Select a copy of the value, such as value || '', or select it again.")));
  }
  return head;
}

void InvalidateLargeValues(Relation rel) {
  Engine& engine = Use();
  pg::Boundary([&] { ++engine.mine.truncations[SegmentOf(rel)]; });
}

void RefuseWhileLargeValuesAreHeld(Oid table) {
  // Every procedural language has an error context while its function runs.
  if (error_context_stack != nullptr && Use().mine.large_value_tables.contains(table)) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_IN_USE),
             errmsg("cannot change the access method of table \"%s\" in a function after reading "
                    "its large values",
                    get_rel_name(table)),
             errhint("Run ALTER TABLE outside the function, or in a separate transaction.")));
  }
}

}  // namespace pgquorum::fusion::server
