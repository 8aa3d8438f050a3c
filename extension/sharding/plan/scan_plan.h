// What the planner hands to the executor node "Distributed Scan".
#pragma once

#include "extension/sharding/shard/cursor.h"

extern "C" {
#include "nodes/extensible.h"
}

namespace pgquorum::sharding {

enum JoinKind { kColocatedJoin = 1, kBroadcastJoin = 2, kShuffleJoin = 4, kNestedLoopJoin = 8 };

// Plain bytes, which a plan carries in a constant.
struct ScanSpec {
  int chunks = 0;  // 0: only reference tables
  int parallel = 0;
  int joins = 0;           // JoinKind bits
  Oid split = InvalidOid;  // the ordinary table whose blocks $1 and $2 select
  bool route_is_array = false;
  bool route_is_mutable = false;
  bool route_is_tentative = false;  // its error counts only if the scan runs
  bool writes = false;
  bool keeps_rows = false;        // the first column is the tid, and all others follow
  bool first_copy = false;        // of a reference table, where its writers meet
  int lock = kNoRowLock;          // the LockTupleMode of `locking_sql`
  bool locks_if_drained = false;  // rows that nobody fetches must stay unlocked
  bool may_raise = false;         // of a fragment; only a correlated one is examined
  std::array<int, kMaxInputs> input_keys = {};  // the column to hash; 0: broadcast
};

struct ScanPlan {
  ScanSpec spec;
  char* sql = nullptr;
  List* columns = NIL;  // numbers in the scan's slot
  List* parameters = NIL;
  List* route = NIL;    // none, or the key's value
  List* inputs = NIL;   // subplans
  List* recheck = NIL;  // the shipped conditions, for a row that has changed meanwhile
  char* locking_sql = nullptr;
  List* parents = NIL;    // for PartitionUnions()
  List* scan_keys = NIL;  // of the Shipment

  static ScanPlan From(const CustomScan* node);
  CustomScan* ToNode(List* targets, List* conditions) const;
};

}  // namespace pgquorum::sharding
