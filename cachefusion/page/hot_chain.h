// HOT chains: versions of one row on one page that share their index entries, because no indexed
// column differs among them.
//
// The entries name the chain's root slot. That holds the oldest version, or redirects to the oldest
// that pruning has left, or is dead. Every other member is heap-only, and the one before it is
// marked as HOT-updated. Pruning takes that mark away when it removes the successor, so a chain can
// be followed without asking for the outcome of any transaction.
#pragma once

#include <array>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cachefusion/page/table_page.h"

namespace pgquorum::fusion {

// Whether index entries may name the slot.
bool IsRoot(const char* page, SlotNumber slot);
// The oldest member; 0 if there is none, or `root` is no root.
SlotNumber FirstMember(const char* page, SlotNumber root);
// 0 after the newest.
SlotNumber NextMember(const char* page, SlotNumber member);

// The members of one chain, oldest first.
class HotChain {
 public:
  HotChain(const char* page, SlotNumber root);
  std::span<const SlotNumber> members() const { return {members_.data(), count_}; }

 private:
  std::array<SlotNumber, kMaxSlots> members_;
  std::size_t count_ = 0;
};

// By slot: the root of its chain, or 0. An aborted update can leave a version that is in none.
using RootMap = std::array<SlotNumber, kMaxSlots + 1>;
RootMap RootsOf(const char* page);

// A chain's versions as they were at one moment, to be looked at without a latch.
class HotChainCopy {
 public:
  // `page` may be null: the chain is empty.
  void Assign(const char* page, SlotNumber root);

  std::size_t size() const { return members_.size(); }
  SlotNumber slot(std::size_t i) const { return members_[i].slot; }
  std::string_view version(std::size_t i) const {
    return std::string_view(bytes_).substr(members_[i].offset, members_[i].length);
  }
  VersionHeader header(std::size_t i) const { return HeaderOfVersion(version(i)); }

 private:
  struct Member {
    SlotNumber slot;
    std::size_t offset;
    std::size_t length;
  };
  std::vector<Member> members_;
  std::string bytes_;
};

// What is wrong with the chains of a page that is otherwise sound; empty when nothing is.
std::string_view FindHotChainFault(const char* page);

}  // namespace pgquorum::fusion

#include "base/pure.h"
