#pragma once

#include <bit>
#include <cstdint>

namespace pgquorum::sharding {

inline constexpr int kMaxGroups = 64;

// A set of shard group ids. It is its own iterator, in ascending order.
struct GroupSet {
  uint64_t bits = 0;

  static GroupSet Of(int group) { return {uint64_t{1} << group}; }
  void Add(int group) { bits |= Of(group).bits; }
  bool Has(int group) const { return (bits & Of(group).bits) != 0; }
  bool empty() const { return bits == 0; }
  int size() const { return std::popcount(bits); }
  int front() const { return std::countr_zero(bits); }

  GroupSet operator|(GroupSet other) const { return {bits | other.bits}; }
  GroupSet operator&(GroupSet other) const { return {bits & other.bits}; }
  GroupSet operator-(GroupSet other) const { return {bits & ~other.bits}; }
  bool operator==(const GroupSet&) const = default;

  GroupSet begin() const { return *this; }
  static GroupSet end() { return {}; }
  int operator*() const { return front(); }
  void operator++() { bits &= bits - 1; }
};

}  // namespace pgquorum::sharding

#include "base/pure.h"
