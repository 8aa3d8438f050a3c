// What the logins and sessions of one router share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string_view>
#include <unordered_map>

#include "router/affinity.h"
#include "router/subscriptions.h"
#include "router/outcome_resolver.h"
#include "router/pools.h"

namespace pgquorum::router {

// Where statements were redirected to, by a hash of their text. Forgetting costs one more attempt.
class RedirectMemory {
 public:
  static uint64_t KeyOf(const Identity& identity, std::string_view sql) {
    return std::hash<std::string_view>()(sql) + identity.database_oid;
  }
  std::optional<Workload> Find(uint64_t key) const {
    const auto found = targets_.find(key);
    return found == targets_.end() ? std::nullopt : std::optional(found->second);
  }
  void Remember(uint64_t key, Workload target) {
    if (targets_.size() >= kMaxEntries) {
      Clear();
    }
    targets_[key] = target;
  }
  void Clear() { targets_.clear(); }

 private:
  static constexpr std::size_t kMaxEntries = 16'384;

  std::unordered_map<uint64_t, Workload> targets_;
};

struct Context {
  Context(Platform& own_platform, const DataNode& self)
      : platform(own_platform), view(own_platform, self) {}

  Platform& platform;
  StatementRegistry statements;
  ClusterView view;
  Pools pools{platform, view};
  RedirectMemory redirects;
  PageHeat heat;
  std::map<uint32_t, WalPosition> role_commits;  // for read_your_writes = role, by OID
  Counters counters;
  SessionCounters session_counters;
  Subscriptions subscriptions{platform, view, session_counters};
  OutcomeResolver outcomes{platform, view};
  std::vector<std::unique_ptr<BackendUser>> ended_leases;  // their calls may still be on the stack
  uint64_t leases = 0;
  bool draining = false;  // clients end between transactions
};

}  // namespace pgquorum::router

#include "base/pure.h"
