// Who comes first at each event, and why. regress/sql/event_order.sql shows the order that runs.
#include "extension/hooks/hooks.h"

#include <algorithm>
#include <bit>
#include <initializer_list>

#include "base/check.h"

namespace pgquorum::hooks {
namespace {

struct Capability {
  const char* name;
  const Handlers& handlers;
};

std::size_t g_ordered = 0;

template <auto kEvent>
void Order(const char* event, std::initializer_list<Capability> capabilities) {
  auto& chain = g_chain<kEvent>;
  PGQUORUM_CHECK(capabilities.size() <= chain.links.size());
  chain.event = event;
  for (const Capability& capability : capabilities) {
    if (const auto handler = capability.handlers.*kEvent) {
      chain.links[chain.size++] = {handler, capability.name};
      ++g_ordered;
    }
  }
}

#define ORDER(event, ...) Order<&Handlers::event>(#event, {__VA_ARGS__})

struct Orders {
  Capability api, member, settings, router, replication, sharding, fusion, backup;

  void OfSessions() const {
    ORDER(request_memory, member);
    ORDER(create_memory, member, fusion);  // fusion reads whether the server is a member
    ORDER(before_redo, member);
    ORDER(before_replay, fusion, router);  // replay does not wait for a lock that it skips
    ORDER(identify, router);
    ORDER(login, member, replication, sharding);  // a refused login needs no restrictions
    ORDER(report, api, settings, router);         // secrets are removed from what is left
    ORDER(admit, member, api, settings);
  }

  void OfQueries() const {
    ORDER(after_analysis, settings, backup, member, router);
    ORDER(before_plan, api, router, fusion, replication, member);
    // Sharding plans the parts that stay here, and fusion's hint applies to those.
    ORDER(plan, sharding, fusion);
    ORDER(describe_relation, sharding, fusion);
    ORDER(set_paths, sharding);
    ORDER(before_table_write, replication, router, sharding);
    // The router redirects a write before the gate refuses it. The wait for other sites replaces
    // the snapshot, so fusion numbers it last.
    ORDER(before_query, settings, router, member, replication, fusion);
    ORDER(start_query, sharding, fusion);
    ORDER(after_query_start, sharding, fusion);
    ORDER(run_query, member, router, settings, sharding, fusion);  // the latency covers everything
    ORDER(finish_query, sharding, fusion);  // queued inserts go after the AFTER triggers
  }

  void OfUtilityStatements() const {
    ORDER(take_utility, sharding, router);  // both import snapshots
    ORDER(expand_utility, settings);
    ORDER(rewrite_utility, settings);
    // ALTER SYSTEM passes a closed gate, which it may have to repair.
    ORDER(before_utility, settings, member, replication, sharding, fusion);
    // Other groups and sites get the statement as the user wrote it; fusion then rewrites it.
    ORDER(run_utility, sharding, member, replication, fusion);
    ORDER(after_utility, settings, router, member);
    ORDER(end_utility, router);
    // Redirected before it is refused.
    ORDER(access_object, router, member, replication, sharding, fusion);
    ORDER(watches_function, router, sharding, fusion);
    ORDER(before_function, router, sharding, fusion);
  }

  void OfTransactions() const {
    // Multi-master comes before the gate: it runs SQL and waits for other sites, which must be
    // interruptible, and it may change rows. An abort rolls its prepared branches back.
    ORDER(check_commit, replication, router, fusion, sharding);
    // The gate is the last that may refuse, so that the lease is as fresh as it can be.
    // The router's marker needs sharding's decision, and may wait, which must be interruptible.
    ORDER(prepare_commit, sharding, fusion, router, member);
    // Fusion's commit is durable on shared storage, and a sole writer's in its shard group.
    ORDER(decide_commit, fusion, sharding, router);
    // The gate checks the lease once more, when sites and fusion have finished. Shard groups
    // commit when it has released the signals.
    ORDER(end_transaction, replication, fusion, member, router, sharding);
    ORDER(subtransaction, replication, fusion, sharding, router);
    ORDER(before_decode, replication, member, sharding);  // a refusal need not wait for the quorum
    ORDER(after_decode, fusion);
  }

  void OfQuestions() const {
    ORDER(changes_fusion_tables, fusion);
    ORDER(changes_distributed_tables, sharding);
    ORDER(writes_on_standby, sharding, fusion);
    ORDER(is_open_instance, fusion);
    ORDER(changed_page, router);
    ORDER(is_routed, router);
    ORDER(retries_on_primary, router);
    ORDER(serves_primary, router);
    ORDER(needs_primary, router);
    ORDER(discard_sequences, member, fusion);
    ORDER(drew_value, router);
    ORDER(find_value, router);
    ORDER(set_value, router);
    ORDER(notifies_for, router);
    ORDER(listens, fusion);
  }
};

#undef ORDER

std::size_t CountHandlers(const Capabilities& capabilities) {
  using Slots = std::array<void (*)(), sizeof(Capabilities) / sizeof(void (*)())>;
  const auto slots = std::bit_cast<Slots>(capabilities);
  return slots.size() - static_cast<std::size_t>(std::ranges::count(slots, nullptr));
}

}  // namespace

void Install(const Capabilities& all) {
  const Orders orders = {{"api", all.api},
                         {"member", all.member},
                         {"settings", all.settings},
                         {"router", all.router},
                         {"replication", all.replication},
                         {"sharding", all.sharding},
                         {"fusion", all.fusion},
                         {"backup", all.backup}};
  orders.OfSessions();
  orders.OfQueries();
  orders.OfUtilityStatements();
  orders.OfTransactions();
  orders.OfQuestions();
  // A handler without a place would never run.
  PGQUORUM_CHECK(g_ordered == CountHandlers(all));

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

}  // namespace pgquorum::hooks
