#include "sharding/branch.h"

#include <algorithm>
#include <charconv>
#include <cinttypes>
#include <cstdio>

#include "base/pure.h"

namespace pgquorum::sharding {

constexpr std::string_view kBranchPrefix = "pgquorum-shard";

BranchName NameOf(const Branch& branch) {
  BranchName name = {};
  std::snprintf(name.data(), name.size(), "%s-%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx64,
                kBranchPrefix.data(), branch.coordinator, branch.epoch, branch.transaction,
                branch.group);
  return name;
}

std::optional<Branch> ParseBranch(std::string_view name) {
  Branch branch;
  const char* const end = name.data() + name.size();
  const char* at = name.data() + std::min(name.size(), kBranchPrefix.size());
  for (uint64_t* field : {&branch.coordinator, &branch.epoch, &branch.transaction, &branch.group}) {
    at = at == end ? end : std::from_chars(at + 1, end, *field, 16).ptr;
  }
  return NameOf(branch).data() == name ? std::optional(branch) : std::nullopt;
}

}  // namespace pgquorum::sharding
