// Ends the branches that their sessions left behind, and forgets decisions that no group needs.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "sharding/branch.h"
#include "sharding/group_set.h"

namespace pgquorum::sharding {

struct Coordinator {
  uint64_t id = 0;
  uint64_t epoch = 0;
  uint64_t lossless_since = 0;  // decisions of earlier epochs may have been lost
};

struct Decision {
  GroupSet groups;
  bool commit = true;  // only an administrator records a rollback
};
using Decisions = std::map<uint64_t, Decision>;  // by Branch::transaction

class ResolverHost {
 public:
  // The number of the group's latest doubt, if that is not settled.
  virtual std::optional<uint64_t> Doubt(int group) = 0;
  virtual void Settle(int group, uint64_t doubt) = 0;
  virtual bool IsRunning(uint64_t transaction) = 0;

  // Each is a transaction of the coordinator, with a new snapshot.
  virtual std::optional<Decisions> ReadDecisions() = 0;
  virtual void Forget(const std::vector<uint64_t>& transactions) = 0;
  virtual bool WriteWithQuorum() = 0;

  // Only this call may open a new connection: the next two must reach the server that it listed.
  virtual std::optional<std::vector<Branch>> ListBranches(int group) = 0;
  virtual bool EndBranch(int group, const Branch& branch, bool commit) = 0;
  virtual bool WriteWithQuorum(int group) = 0;

 protected:
  ~ResolverHost() = default;
};

struct RoundResult {
  GroupSet reached;
  int resolved = 0;
  int undecidable = 0;  // branches that wait for an administrator
  int decisions = 0;    // that are still kept
};

RoundResult Resolve(ResolverHost& host, const Coordinator& self, GroupSet groups);

}  // namespace pgquorum::sharding

#include "base/pure.h"
