// What serializable transactions have read of an index (serializable.h): PostgreSQL's predicate
// locks on its leaves.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "cachefusion/index/index_tree.h"

#include "pgcommon/pg.h"

extern "C" {
#include "utils/rel.h"
#include "utils/snapshot.h"
}

namespace pgquorum::fusion::server {

// Marks of an index's leaves go along with their ranges.
class LeafMarks : public LeafObserver {
 public:
  explicit LeafMarks(Relation index) : index_(index) {}
  // Of the scan that reads; null: not of a snapshot.
  void ReadFor(SnapshotData* snapshot) { snapshot_ = snapshot; }

  Status Read(uint32_t leaf) override;
  void Inherit(uint32_t from, uint32_t to) override;

 private:
  Relation index_;
  SnapshotData* snapshot_ = nullptr;
};

}  // namespace pgquorum::fusion::server
