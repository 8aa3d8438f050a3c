// Who comes first at each event, and why. regress/sql/event_order.sql shows the order that runs.
#include "extension/hooks/hooks.h"

#include <algorithm>
#include <bit>
#include <initializer_list>

#include "base/check.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::hooks {

std::array<Chain, kEventCount> g_chains;
void (*g_trace)(std::size_t event, unsigned place) = nullptr;
RouterInterface g_router;
FusionInterface g_fusion;
ShardingInterface g_sharding;

namespace {

using enum Part;

struct EventOrder {
  const char* name = nullptr;
  std::size_t size = 0;
  std::array<Part, Chain::kCapacity> parts = {};
};

std::array<EventOrder, kEventCount> g_orders;

void Order(std::size_t event, const char* name, std::initializer_list<Part> parts) {
  PGQUORUM_CHECK(parts.size() <= Chain::kCapacity);
  g_orders[event] = {name, parts.size()};
  std::ranges::copy(parts, g_orders[event].parts.begin());
}

#define ORDER(event, ...) Order(IndexOf<&Handlers::event>(), #event, {__VA_ARGS__})

// kModules loads the modules that an event needs, so it comes before them.
void OrderSessions() {
  ORDER(request_memory, kModules, kMember, kFusion);
  ORDER(create_memory, kModules, kMember, kFusion);  // Fusion reads whether this is a member.
  ORDER(before_redo, kMember);
  ORDER(before_replay, kFusion, kRouter);  // Replay does not wait for a lock that it skips.
  ORDER(identify, kModules, kRouter);
  // A refused login needs no restrictions.
  ORDER(login, kMember, kGuards, kModules, kBackup);
  ORDER(open_database, kModules, kGuards, kSettings);
  ORDER(report, kApi, kSettings, kRouter);  // Secrets are removed from what is left.
  ORDER(admit, kModules, kMember, kGuards, kSettings);
  ORDER(writes_on_standby, kSharding, kFusion);
  ORDER(discard_sequences, kMember, kFusion);
}

void OrderQueries() {
  ORDER(after_analysis, kSettings, kBackup, kMember, kRouter);
  ORDER(before_plan, kModules, kApi, kRouter, kFusion, kGuards, kReplication, kMember);
  // Sharding plans the parts that stay here, and fusion's hint applies to those.
  ORDER(plan, kSharding, kFusion);
  ORDER(describe_relation, kSharding, kFusion);
  ORDER(set_paths, kSharding);
  ORDER(check_access, kGuards);
  ORDER(before_table_write, kModules, kReplication, kRouter, kSharding);
  // The router redirects a write before the gate refuses it. The wait for other sites replaces
  // the snapshot, so fusion numbers it last.
  ORDER(before_query, kModules, kApi, kSettings, kRouter, kMember, kGuards, kReplication, kFusion);
  ORDER(start_query, kSharding, kFusion);
  ORDER(after_query_start, kSharding, kFusion);
  ORDER(run_query, kMember, kRouter, kSettings, kSharding, kFusion);  // The latency covers all.
  ORDER(finish_query, kSharding, kFusion);  // Queued inserts go after the AFTER triggers.
}

void OrderUtilityStatements() {
  ORDER(take_utility, kModules, kSharding, kRouter);  // Both modules import snapshots.
  ORDER(expand_utility, kSettings);
  ORDER(rewrite_utility, kSettings);
  // ALTER SYSTEM passes a closed gate, which it may have to repair.
  ORDER(before_utility, kApi, kSettings, kMember, kGuards, kModules, kReplication, kSharding,
        kFusion);
  // Other groups and sites get the statement as the user wrote it; fusion then rewrites it.
  ORDER(run_utility, kSharding, kMember, kReplication, kFusion);
  ORDER(after_utility, kSettings, kRouter, kMember);
  ORDER(end_utility, kRouter);
  // A call is redirected before it is refused.
  ORDER(access_object, kGuards, kRouter, kMember, kReplication, kSharding, kFusion);
  ORDER(watches_function, kRouter, kSharding, kFusion);
  ORDER(before_function, kRouter, kSharding, kFusion);
}

void OrderTransactions() {
  // Multi-master comes before the gate: it runs SQL and waits for other sites, which must be
  // interruptible, and it may change rows. An abort rolls its prepared branches back.
  ORDER(check_commit, kReplication, kRouter, kFusion, kSharding);
  // The gate is the last that may refuse, so that the lease is as fresh as it can be.
  // The router's marker needs sharding's decision, and may wait, which must be interruptible.
  ORDER(prepare_commit, kSharding, kFusion, kRouter, kMember);
  // Fusion's commit is durable on shared storage, and a sole writer's in its shard group.
  ORDER(decide_commit, kFusion, kSharding, kMember);
  // The gate checks the lease once more, when sites and fusion have finished. Shard groups
  // commit when it has released the signals.
  ORDER(end_transaction, kReplication, kFusion, kMember, kRouter, kSharding);
  ORDER(subtransaction, kReplication, kFusion, kSharding, kRouter);
  ORDER(before_decode, kGuards, kMember, kSharding);  // A refusal need not wait for the quorum.
  ORDER(after_decode, kFusion);
}

#undef ORDER

void Enter(Part part, std::size_t event, Chain::Handler handler) {
  const EventOrder& order = g_orders[event];
  const auto place =
      static_cast<std::size_t>(std::ranges::find(order.parts, part) - order.parts.begin());
  // A handler without a place would never run.
  PGQUORUM_CHECK(place < order.size);
  Chain& chain = g_chains[event];
  chain.handlers[place] = handler;
  for (std::size_t from = 0; from <= place; ++from) {
    chain.first_from[from] = std::min(chain.first_from[from], static_cast<uint8_t>(place));
  }
}

}  // namespace

void Attach(Part part, const Handlers& handlers) {
  if (g_orders.front().name == nullptr) {
    OrderSessions();
    OrderQueries();
    OrderUtilityStatements();
    OrderTransactions();
  }
  const auto all = std::bit_cast<std::array<Chain::Handler, kEventCount>>(handlers);
  for (std::size_t event = 0; event < all.size(); ++event) {
    if (all[event] != nullptr) {
      Enter(part, event, all[event]);
    }
  }
  InstallMemory();
  InstallAuthentication();
  InstallLog();
  InstallPlanner();
  InstallExecutor();
  InstallPermissions();
  InstallUtility();
  InstallObjectAccess();
  InstallTransaction();
  InstallResourceManagers();
}

std::pair<const char*, const char*> NamesOf(std::size_t event, unsigned place) {
  constexpr std::array kParts = {"modules", "guards", "api",         "member",   "settings",
                                 "backup",  "router", "replication", "sharding", "fusion"};
  return {g_orders[event].name, kParts[static_cast<std::size_t>(g_orders[event].parts[place])]};
}

}  // namespace pgquorum::hooks
