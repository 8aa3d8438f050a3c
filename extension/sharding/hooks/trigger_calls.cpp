#include "extension/sharding/hooks/trigger_calls.h"

#include "extension/sharding/nodes.h"
#include "extension/sharding/hooks/handlers.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/partition.h"
#include "catalog/pg_trigger.h"
#include "utils/inval.h"
}

namespace pgquorum::sharding {
namespace {

struct ParentCalls {
  Oid parent;
  List* functions;
};

// Of the triggers that partitions have by themselves. Finding them locks no partition.
struct PartitionCalls {
  List* parents = NIL;
  MemoryContext memory = nullptr;
  uint64 invalidations = 1;
  uint64 loaded_at = 0;
};

PartitionCalls g_partition_calls;

bool AddCall(Oid function, void* list) {
  List*& functions = *static_cast<List**>(list);
  functions = list_append_unique_oid(functions, function);
  return false;
}

void AddCallsOfCondition(const char* condition, List*& functions) {
  AnyInTree(stringToNode(condition), 0,
            [&](Node* node, int) { return check_functions_in_node(node, AddCall, &functions); });
}

ParentCalls* FindParentCalls(Oid parent) {
  for (ParentCalls* calls : Each<ParentCalls>(g_partition_calls.parents)) {
    if (calls->parent == parent) {
      return calls;
    }
  }
  return nullptr;
}

void AddToParents(const List* parents, const List* functions) {
  for (int i = 0; i < list_length(parents); ++i) {
    ParentCalls* calls = FindParentCalls(list_nth_oid(parents, i));
    if (calls == nullptr) {
      calls = New<ParentCalls>();
      calls->parent = list_nth_oid(parents, i);
      g_partition_calls.parents = lappend(g_partition_calls.parents, calls);
    }
    calls->functions = list_concat_unique_oid(calls->functions, functions);
  }
}

void LoadPartitionCalls() {
  Relation triggers = table_open(TriggerRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(triggers, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    const auto* trigger = reinterpret_cast<Form_pg_trigger>(GETSTRUCT(row));
    if (trigger->tgisinternal || OidIsValid(trigger->tgparentid) ||
        !get_rel_relispartition(trigger->tgrelid)) {
      continue;
    }
    List* functions = NIL;
    AddCall(trigger->tgfoid, &functions);
    bool is_null = false;
    if (const Datum condition =
            heap_getattr(row, Anum_pg_trigger_tgqual, triggers->rd_att, &is_null);
        !is_null) {
      AddCallsOfCondition(TextDatumGetCString(condition), functions);
    }
    const List* parents = get_partition_ancestors(trigger->tgrelid);
    InContext(g_partition_calls.memory, [&] { AddToParents(parents, functions); });
  }
  systable_endscan(scan);
  table_close(triggers, AccessShareLock);
}

const List* CallsOfPartitions(Oid parent) {
  if (g_partition_calls.memory == nullptr) {
    g_partition_calls.memory = NewContext(CacheMemoryContext);
    CacheRegisterRelcacheCallback([](Datum, Oid) { ++g_partition_calls.invalidations; }, 0);
  }
  AcceptInvalidationMessages();  // the parent's lock may be older than a partition's trigger
  if (const uint64 seen = g_partition_calls.invalidations; g_partition_calls.loaded_at != seen) {
    MemoryContextReset(g_partition_calls.memory);
    g_partition_calls.parents = NIL;
    LoadPartitionCalls();
    g_partition_calls.loaded_at = seen;
  }
  const ParentCalls* calls = FindParentCalls(parent);
  return calls == nullptr ? NIL : calls->functions;
}

}  // namespace

List* TriggerCalls(const ResultRelInfo& target) {
  List* functions = NIL;
  if (target.ri_RelationDesc->rd_rel->relkind == RELKIND_PARTITIONED_TABLE &&
      CoordinatorModule() != nullptr) {
    functions = list_copy(CallsOfPartitions(target.ri_RelationDesc->rd_id));
  }
  for (int i = 0; target.ri_TrigDesc != nullptr && i < target.ri_TrigDesc->numtriggers; ++i) {
    const Trigger& trigger = target.ri_TrigDesc->triggers[i];
    AddCall(trigger.tgfoid, &functions);
    if (trigger.tgqual != nullptr && CoordinatorModule() != nullptr) {
      AddCallsOfCondition(trigger.tgqual, functions);
    }
  }
  return functions;
}

}  // namespace pgquorum::sharding
