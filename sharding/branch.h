// A branch is a distributed transaction's prepared transaction at one group.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

namespace pgquorum::sharding {

struct Branch {
  uint64_t coordinator = 0;  // differs in a restored copy, a standby cluster and a forced quorum
  uint64_t epoch = 0;        // of the coordinator's primary
  uint64_t transaction = 0;  // random: a promoted standby could repeat a transaction id
  uint64_t group = 0;        // one server may hold several groups

  bool operator==(const Branch&) const = default;
};

// The identifier for PREPARE TRANSACTION, terminated. It needs no escaping.
using BranchName = std::array<char, 88>;
BranchName NameOf(const Branch& branch);
// Accepts only what NameOf() returns.
std::optional<Branch> ParseBranch(std::string_view name);

}  // namespace pgquorum::sharding

#include "base/pure.h"
