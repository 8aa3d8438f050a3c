// GIN and hash indexes: a B-tree with one entry for each key of each row. A hash index's only key
// is the hash code.
#pragma once

#include "extension/fusion/index/index_store.h"

extern "C" {
#include "access/gin_private.h"
}

namespace pgquorum::fusion::server {

struct InvertedKey {
  OffsetNumber column;
  GinNullCategory category;
  Datum value;  // of GIN_CAT_NORM_KEY alone
};

// Stored keys: u8 column, i8 category, zeros, and the value at offset 4, or 8 if its type needs
// that.
class InvertedOrder final : public KeyOrder {
 public:
  InvertedOrder(Engine& engine, GinState& state) : engine_(engine), state_(state) {}

  int Compare(std::string_view search, std::string_view stored) override;
  // In the current memory context. Raises.
  std::string_view Encode(const InvertedKey& key) const;
  InvertedKey Decode(std::string_view bytes) const;

 private:
  Engine& engine_;
  GinState& state_;
};

class InvertedIndex final : public IndexStore {
 public:
  static InvertedIndex* Open(Relation index);
  InvertedIndex(Engine& engine, GinState& state);

  void BeginBuild() override;
  void AddToBuild(const IndexedRow& row) override;
  void FinishBuild() override { WriteBatch(); }
  void Insert(const IndexedRow& row, bool new_keys) override;
  Result<IndexVacuum> RemoveRows(const DeadRows& dead) override { return tree_.RemoveRows(dead); }
  Result<IndexReport> Check(const EntryVisitor& visit) override;
  bool Covers(const IndexedRow& row, bool visited) override;

  void BeginSearch(IndexScanDesc scan);
  // For SERIALIZABLE, before a search reads the entries of one key, or of a range of keys.
  void MarkKey(const InvertedKey& key);
  void MarkLeaves() { marks_.ReadFor(snapshot_); }
  GinState& state() { return state_; }
  const InvertedOrder& order() const { return order_; }
  IndexTree& tree() { return tree_; }

 private:
  template <typename F>
  void ForEachKey(const IndexedRow& row, F visit);
  void WriteBatch();

  Engine& engine_;
  GinState& state_;
  InvertedOrder order_;
  LeafMarks marks_;
  IndexTree tree_;
  SnapshotData* snapshot_ = nullptr;  // of the search
  // A build sorts maintenance_work_mem of entries at a time.
  BuildAccumulator batch_ = {};
  MemoryContext batch_memory_ = nullptr;
  bool first_batch_ = true;
};

bool HashEntryIsStillThere(IndexScanDesc scan);  // hash_scan.cpp

}  // namespace pgquorum::fusion::server
