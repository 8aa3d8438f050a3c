// The rows that a B-tree has under one key, or under any of a range of keys, in the order of their
// addresses: the posting lists of an inverted index. Rows are packed (PackRow).
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cachefusion/index/index_tree.h"

namespace pgquorum::fusion {

inline constexpr uint64_t kNoMoreRows = uint64_t{1} << 48;

enum class KeyMatch : uint8_t { kNo, kYes, kEnd };
// Called without a latch, and again now and then within a long list.
using KeyFilter = std::function<Result<KeyMatch>(std::string_view key)>;

class PostingCursor {
 public:
  // Holds one leaf's rows at a time.
  PostingCursor(IndexTree& tree, std::string_view key) : tree_(&tree), key_(key) {}
  // The keys from `first` on that the filter accepts. More than `max_rows` rows (at least 2) take
  // several passes over those keys.
  PostingCursor(IndexTree& tree, std::string_view first, KeyFilter filter, std::size_t max_rows)
      : tree_(&tree), key_(first), filter_(std::move(filter)), max_rows_(max_rows) {}

  // Moves to the first row that is not before `row`, which never decreases. False: Load(row) must
  // finish the move.
  bool Seek(uint64_t row) { return (row_ >= row && row_ != 0) || Advance(row); }
  Status Load(uint64_t row);
  // kNoMoreRows at the end.
  uint64_t row() const { return row_; }
  // After the first Load: grows with the share of the table's rows that are in the list.
  double density() const { return static_cast<double>(rows_.size()) / static_cast<double>(end_); }

 private:
  bool Advance(uint64_t row);
  Status LoadLeaf(uint64_t from);
  Status LoadRange(uint64_t from);
  void KeepLowest(std::size_t count);

  IndexTree* tree_;
  std::string key_;
  KeyFilter filter_;
  std::size_t max_rows_ = 0;
  std::vector<uint64_t> rows_;
  std::size_t next_ = 0;
  uint64_t end_ = 0;  // rows from here on have not been read
  uint64_t row_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
