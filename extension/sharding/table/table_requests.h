// Finds the chunk and group of a table's row, and begins an operation on it there.
#pragma once

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/table/row_versions.h"

#include <bitset>

namespace pgquorum::sharding {

class TableRequests {
 public:
  TableRequests(Relation relation, CommandId command);

  // Sets chunk(). Writers of a reference table meet at its first copy.
  int GroupOf(TupleTableSlot* row);
  // The same for a kept row, which it decodes into `slot`.
  RowVersion Read(const ItemPointerData& tid, TupleTableSlot* slot);
  StringInfo Begin(Op op, int group) const { return Begin(op, group, chunk_); }
  StringInfo Begin(Op op, int group, int chunk) const;
  GroupSet OtherCopies() const;
  static bool TakesBatches(int group);

  Relation relation() const { return relation_; }
  int chunk() const { return chunk_; }

 protected:
  // Like Read(), and raises if `successor` has another key.
  RowVersion Locate(const ItemPointerData& tid, TupleTableSlot* successor = nullptr);

  Relation relation_;
  Table table_;
  CommandId command_;
  RowCodec codec_;

 private:
  KeyHash hash_;
  int chunk_ = kReferenceChunk;
  std::bitset<kMaxChunks> pinned_;
};

// Byte for byte.
bool HasSameValue(TupleTableSlot* one, TupleTableSlot* other, int column);

}  // namespace pgquorum::sharding
