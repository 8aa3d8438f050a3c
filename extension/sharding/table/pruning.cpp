#include "extension/sharding/table/pruning.h"

extern "C" {
#include "catalog/partition.h"
#include "nodes/pathnodes.h"
#include "partitioning/partdesc.h"
#include "partitioning/partprune.h"
#include "utils/partcache.h"
}

namespace pgquorum::sharding {
namespace {

std::optional<Table> AnyLeafOf(Oid parent) {
  std::optional<Table> leaf;
  if (Relation table = try_table_open(parent, AccessShareLock)) {
    const PartitionDescData* parts = RelationGetPartitionDesc(table, true);
    for (int i = parts->nparts - 1; !leaf && i >= 0; --i) {
      leaf = parts->is_leaf[i] ? FindTable(parts->oids[i]) : AnyLeafOf(parts->oids[i]);
    }
    table_close(table, AccessShareLock);
  }
  return leaf;
}

// By PostgreSQL's own pruning, which reads only these fields.
Bitmapset* MatchingPartitions(PartitionKey key, const PartitionDescData* parts, List* conditions) {
  RelOptInfo* rel = makeNode(RelOptInfo);
  rel->relid = 1;
  rel->baserestrictinfo = conditions;
  rel->nparts = parts->nparts;
  rel->boundinfo = parts->boundinfo;
  rel->part_scheme = New<PartitionSchemeData>();
  *rel->part_scheme = {static_cast<char>(key->strategy),
                       key->partnatts,
                       key->partopfamily,
                       key->partopcintype,
                       key->partcollation,
                       key->parttyplen,
                       key->parttypbyval,
                       key->partsupfunc};
  rel->partexprs = NewArray<List*>(key->partnatts);
  for (int i = 0, expression = 0; i < key->partnatts; ++i) {
    rel->partexprs[i] =
        list_make1(key->partattrs[i] == 0 ? list_nth(key->partexprs, expression++)
                                          : makeVar(1, key->partattrs[i], key->parttypid[i],
                                                    key->parttypmod[i], key->parttypcoll[i], 0));
  }
  return prune_append_rel_partitions(rel);
}

}  // namespace

std::optional<Table> DistributionOfParent(Oid parent) {
  std::optional<Table> leaf =
      list_member_oid(PartitionedRelations(), parent) ? AnyLeafOf(parent) : std::nullopt;
  const char* key =
      leaf ? get_attname(leaf->relation, static_cast<AttrNumber>(leaf->key), true) : nullptr;
  if (key == nullptr) {
    return std::nullopt;
  }
  leaf->key = get_attnum(parent, key);
  return leaf;
}

std::optional<Table> DistributionOf(const RangeTblEntry* entry) {
  return entry->rtekind != RTE_RELATION                ? std::nullopt
         : entry->relkind == RELKIND_PARTITIONED_TABLE ? DistributionOfParent(entry->relid)
                                                       : FindTable(entry->relid);
}

Oid PartitionRootOf(Oid table) {
  const List* ancestors = get_partition_ancestors(table);
  return ancestors == NIL ? table : llast_oid(ancestors);
}

List* PrunedPartitions(Relation parent, List* conditions, LOCKMODE lock) {
  check_stack_depth();
  // PostgreSQL keeps a replaced descriptor for as long as its table is open.
  const PartitionDescData* parts = RelationGetPartitionDesc(parent, true);
  const Bitmapset* matching =
      MatchingPartitions(RelationGetPartitionKey(parent), parts, conditions);
  List* leaves = NIL;
  for (int i = bms_next_member(matching, -1); i >= 0; i = bms_next_member(matching, i)) {
    if (Relation child = try_table_open(parts->oids[i], lock)) {
      leaves = list_concat(
          leaves, parts->is_leaf[i]
                      ? list_make1_oid(child->rd_id)
                      : PrunedPartitions(
                            child, map_partition_varattnos(conditions, 1, child, parent), lock));
      table_close(child, NoLock);
    }
  }
  return leaves;
}

}  // namespace pgquorum::sharding
