#include "sharding/resolver.h"

#include <algorithm>
#include <set>

#include "sharding/bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {
namespace {

class Round {
 public:
  Round(ResolverHost& host, const Coordinator& self) : host_(host), self_(self) {}

  RoundResult Run(GroupSet groups) {
    // Read first: all branches of these are prepared, so a later listing that lacks one proves its
    // end.
    Decisions known = host_.ReadDecisions().value_or(Decisions());
    GroupSet awaited;
    for (const auto& [transaction, decision] : known) {
      awaited = awaited | decision.groups;
    }
    for (const int group : groups) {
      Visit(group, awaited.Has(group));
    }
    if (PGQUORUM_SHARDING_BUG(kLateDecisions)) {
      known = host_.ReadDecisions().value_or(known);
    }
    std::vector<uint64_t> ended;
    for (const auto& [transaction, decision] : known) {
      if ((decision.groups - confirmed_).empty() && !listed_.contains(transaction)) {
        ended.push_back(transaction);
      }
    }
    if (!ended.empty()) {
      host_.Forget(ended);
    }
    result_.decisions = static_cast<int>(known.size() - ended.size());
    return result_;
  }

 private:
  void Visit(int group, bool awaited) {
    const std::optional<uint64_t> doubt = host_.Doubt(group);
    std::optional<std::vector<Branch>> branches = host_.ListBranches(group);
    if (!branches) {
      return;
    }
    result_.reached.Add(group);
    for (const Branch& branch : *branches) {
      listed_.insert(branch.transaction);
    }
    std::erase_if(*branches, [this](const Branch& branch) {
      return (branch.coordinator == self_.id && branch.epoch > self_.epoch) ||
             (host_.IsRunning(branch.transaction) && !PGQUORUM_SHARDING_BUG(kRunningResolved));
    });
    if ((!branches->empty() && !End(group, *branches)) || (!doubt && !awaited)) {
      return;
    }
    // A deposed primary lacks branches too, and one that is about to fail may get them back.
    if (PGQUORUM_SHARDING_BUG(kNoGroupWrite) || host_.WriteWithQuorum(group)) {
      confirmed_.Add(group);
      if (doubt) {
        host_.Settle(group, *doubt);
      }
    }
  }

  bool End(int group, const std::vector<Branch>& orphans) {
    // The write proves that this node is the primary, and that what it reads next is durable.
    const bool proven = PGQUORUM_SHARDING_BUG(kNoOwnWrite) || host_.WriteWithQuorum();
    const std::optional<Decisions> decisions = proven ? host_.ReadDecisions() : std::nullopt;
    return decisions && std::ranges::all_of(orphans, [&](const Branch& branch) {
             const auto found = decisions->find(branch.transaction);
             const bool decided = found != decisions->end();
             if (!decided && MayHaveLostDecision(branch)) {
               ++result_.undecidable;
               return true;
             }
             const bool ended = host_.EndBranch(group, branch, decided && found->second.commit);
             result_.resolved += ended ? 1 : 0;
             return ended;
           });
  }

  bool MayHaveLostDecision(const Branch& branch) const {
    return (branch.coordinator != self_.id || branch.epoch < self_.lossless_since) &&
           !PGQUORUM_SHARDING_BUG(kLossIgnored);
  }

  ResolverHost& host_;
  const Coordinator& self_;
  std::set<uint64_t> listed_;
  GroupSet confirmed_;
  RoundResult result_;
};

}  // namespace

RoundResult Resolve(ResolverHost& host, const Coordinator& self, GroupSet groups) {
  return Round(host, self).Run(groups);
}

}  // namespace pgquorum::sharding
