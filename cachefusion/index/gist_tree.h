// A generalized search tree: the key of a downlink covers all keys below it. Specified in
// docs/design/0009-fusion-btree.md.
//
//   - the root stays at block 1
//   - an insertion is one record, with every key that it widens and every page that it splits
//   - writers latch from the top down, then the meta page; readers hold one latch at a time
//   - a split raises the generation of each part but the last, and a downlink names its child's. So
//     a reader with an old downlink goes right until it meets that generation
//   - snapshots protect deleted pages as in index_tree.h
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/index/index_check.h"
#include "cachefusion/index/index_tree.h"
#include "cachefusion/index/page_copy.h"

namespace pgquorum::fusion {

// What keys mean. May be called under latches, like a KeyOrder.
class GistOperators {
 public:
  struct Choice {
    unsigned entry = 0;
    std::string widened;  // the entry's new key; empty if it covers the key already
  };
  struct Half {
    std::vector<std::size_t> members;
    std::string key;  // covers them
  };
  using Halves = std::array<Half, 2>;

  virtual ~GistOperators() = default;
  // The entry of the page under which the key belongs.
  virtual Result<Choice> Choose(const char* page, std::string_view key) = 0;
  virtual Result<Halves> Split(std::span<const std::string_view> keys, bool leaf) = 0;
  // Whether leaves hold summaries. Choose then gets leaves too, and entry 0 asks for a new entry,
  // with `widened` as its key if that is set.
  virtual bool Summarizes() const { return false; }
};

inline constexpr uint32_t kGistRoot = 1;

struct GistLink {
  uint32_t block = kGistRoot;
  uint32_t generation = 0;
};

inline uint32_t GenerationOf(const char* page) {
  return SpecialOf(page).left;
}
inline GistLink DownlinkOn(const char* page, unsigned entry) {
  return {ChildOn(page, entry), EntryOn(page, entry).at.block()};
}
// Where the rest of the entries are, if the page has been split since the link to it was read.
std::optional<GistLink> SplitOff(const char* page, GistLink link);

using EntryVisitor = std::function<Status(const IndexEntry&)>;

class GistTree : public IndexSegment {
 public:
  GistTree(Storage& storage, uint64_t segment, Transactions& transactions)
      : IndexSegment(storage, segment), transactions_(transactions) {}

  // Splits a leaf that would be more than `fill_factor` percent full. 54000 for keys that are too
  // long. An error changes nothing.
  Status Insert(GistOperators& operators, std::string_view key, RowAddress at,
                unsigned fill_factor = 100);
  // A copy of the page, valid until the next call of any function.
  Result<const char*> Read(uint32_t block);
  // Visits each leaf entry below the link once, without a latch.
  Status Visit(GistLink from, const EntryVisitor& visit);
  // As IndexTree::RemoveRows.
  Result<IndexVacuum> RemoveRows(const DeadRows& dead);
  // As CheckIndex: pages, levels, generations, and that each block is used once.
  Result<IndexReport> Check(const EntryVisitor& visit);

 private:
  friend class GistInsertion;

  // Calls `leaf` with a leaf's copy and the page that led to it. If that returns false, the page is
  // read again.
  Status Walk(GistLink from, const std::function<Result<bool>(const char*, uint32_t)>& leaf);
  Result<bool> VacuumLeaf(const char* copy, uint32_t parent, const DeadRows& dead,
                          IndexVacuum& counts);
  Status DeleteLeaf(uint32_t block, uint32_t parent, IndexVacuum& counts);
  Status CheckPages(const EntryVisitor& visit, IndexReport& report);
  Result<const char*> ReadOnce(uint32_t block, std::vector<bool>& seen);

  Transactions& transactions_;
  PageCopy copy_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
