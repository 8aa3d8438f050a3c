#include "extension/fusion/statements/exclusive_locks.h"

#include <algorithm>
#include <array>

#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/lock_records.h"
#include "extension/fusion/statements/drop_cascade.h"

extern "C" {
#include "access/genam.h"
#include "access/relation.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/heap.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
}

#include "pgcommon/compat_locks.h"

namespace pgquorum::fusion::server {
namespace {

bool MayTruncate(Oid table) {
  return pg_class_aclcheck(table, GetUserId(), ACL_TRUNCATE) == ACLCHECK_OK;
}

bool MayDrop(Oid relation) {
  return compat::OwnsRelation(relation) || compat::OwnsSchema(get_rel_namespace(relation));
}

bool MayReference(Oid table) {
  return pg_class_aclcheck(table, GetUserId(), ACL_REFERENCES) == ACLCHECK_OK;
}

bool MayAddTrigger(Oid table) {
  return pg_class_aclcheck(table, GetUserId(), ACL_TRIGGER) == ACLCHECK_OK;
}

// InvalidOid if the statement is going to fail: who may not lock must not hold others up.
Oid PermittedRelation(const RangeVar* name, bool (*may)(Oid) = compat::OwnsRelation) {
  const Oid relation = name != nullptr ? RangeVarGetRelid(name, NoLock, true) : InvalidOid;
  return get_rel_relkind(relation) != '\0' && may(relation) ? relation : InvalidOid;
}

bool RecursesToChildren(AlterTableType command) {
  return command == AT_AddColumn || command == AT_DropColumn || command == AT_ColumnDefault ||
         command == AT_SetNotNull || command == AT_DropNotNull || command == AT_AlterColumnType ||
         command == AT_AddConstraint || command == AT_DropConstraint || command == AT_SetStorage;
}

// The tables at the other end of the foreign keys that `concerns(key, columns, is_own)` accepts,
// with the key's columns in this table.
template <typename F>
List* ForeignKeyPeers(Oid table, F concerns) {
  List* peers = NIL;
  Relation catalog = relation_open(ConstraintRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    const auto& key = *reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row));
    const bool is_own = key.conrelid == table;
    if (key.contype != CONSTRAINT_FOREIGN || (!is_own && key.confrelid != table)) {
      continue;
    }
    int count = 0;
    std::array<AttrNumber, INDEX_MAX_KEYS> from = {};
    std::array<AttrNumber, INDEX_MAX_KEYS> to = {};
    DeconstructFkConstraintRow(row, &count, from.data(), to.data(), nullptr, nullptr, nullptr,
                               nullptr, nullptr);
    if (concerns(key, std::span(is_own ? from : to).first(static_cast<std::size_t>(count)),
                 is_own)) {
      peers = lappend_oid(peers, is_own ? key.confrelid : key.conrelid);
    }
  }
  systable_endscan(scan);
  relation_close(catalog, AccessShareLock);
  return peers;
}

// Takes the locks in the order in which PostgreSQL does. InvalidOid is passed over everywhere.
class ExclusiveLocks {
 public:
  void OfStatement(Node* statement);
  bool taken() const { return taken_; }

 private:
  void Lock(Oid relation, LOCKMODE mode = AccessExclusiveLock) {
    const char kind = relation >= FirstNormalObjectId ? get_rel_relkind(relation) : '\0';
    if (kind != '\0' && get_rel_persistence(relation) == RELPERSISTENCE_PERMANENT &&
        LockEverywhere(relation, mode, wait_)) {
      taken_ = true;
    }
  }

  void LockAll(const List* relations, LOCKMODE mode = AccessExclusiveLock) {
    for (int i = 0; i < list_length(relations); ++i) {
      Lock(list_nth_oid(relations, i), mode);
    }
  }

  void LockFamily(Oid table, bool with_children = true, LOCKMODE mode = AccessExclusiveLock) {
    Lock(table, mode);
    LockAll(with_children && get_rel_relkind(table) != '\0'
                ? find_all_inheritors(table, NoLock, nullptr)
                : NIL,
            mode);
  }

  void LockPartitions(Oid table, LOCKMODE mode, bool recurses = true) {
    LockFamily(table, recurses && get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE, mode);
  }

  void LockParent(Oid table) {
    Lock(table);
    Lock(get_default_partition_oid(table));
  }

  List* LockNamed(const List* names, bool (*may)(Oid), LOCKMODE mode = AccessExclusiveLock) {
    List* tables = NIL;
    for (int i = 0; i < list_length(names); ++i) {
      const RangeVar* name = list_nth_node(RangeVar, names, i);
      if (const Oid table = PermittedRelation(name, may); OidIsValid(table)) {
        LockFamily(table, name->inh, mode);
        tables = lappend_oid(tables, table);
      }
    }
    return tables;
  }

  void OfCommand(Oid table, AlterTableCmd* command);
  void OfAlterTable(const AlterTableStmt* alter);
  void OfDrop(const DropStmt* drop, Node* object);
  void OfDropRelation(const DropStmt* drop, List* name);
  void OfReindex(const ReindexStmt* reindex);
  void OfTruncate(const TruncateStmt* truncate);
  void OfRename(const RenameStmt* rename);

  List* dependents_ = NIL;  // of dropped relations; locked after all that are named
  bool wait_ = true;
  bool taken_ = false;
};

void ExclusiveLocks::OfCommand(Oid table, AlterTableCmd* command) {
  const AlterTableType type = command->subtype;
  if (type == AT_AttachPartition || type == AT_DetachPartition) {
    const PartitionCmd* partition = castNode(PartitionCmd, command->def);
    if (!partition->concurrent && get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE) {
      LockRelationOid(table, ShareUpdateExclusiveLock);
      Lock(get_default_partition_oid(table));
      LockFamily(PermittedRelation(partition->name));
    }
  } else if (type == AT_AddConstraint &&
             castNode(Constraint, command->def)->contype == CONSTR_FOREIGN) {
    LockPartitions(PermittedRelation(castNode(Constraint, command->def)->pktable, MayReference),
                   ShareRowExclusiveLock);
  } else if (type == AT_DropConstraint) {
    LockAll(ForeignKeyPeers(table, [&](const auto& key, auto /*columns*/, bool is_own) {
      return is_own && strcmp(NameStr(key.conname), command->name) == 0;
    }));
  } else if (type == AT_DropColumn || type == AT_AlterColumnType) {
    const AttrNumber column = get_attnum(table, command->name);
    const bool both_ways = type == AT_AlterColumnType || command->behavior == DROP_CASCADE;
    LockAll(ForeignKeyPeers(table, [&](const auto& /*key*/, auto columns, bool is_own) {
      return (is_own || both_ways) && std::ranges::count(columns, column) != 0;
    }));
    if (type == AT_DropColumn && column > 0) {
      LockAll(RelationsDroppedWith({RelationRelationId, table, column}, command->behavior));
    }
  }
}

void ExclusiveLocks::OfAlterTable(const AlterTableStmt* alter) {
  const Oid table = PermittedRelation(alter->relation);
  const LOCKMODE mode = AlterTableGetLockLevel(alter->cmds);
  for (int i = 0; OidIsValid(table) && i < list_length(alter->cmds); ++i) {
    AlterTableCmd* command = list_nth_node(AlterTableCmd, alter->cmds, i);
    if (mode == AccessExclusiveLock) {
      LockFamily(table, alter->relation->inh && RecursesToChildren(command->subtype));
    } else if (mode >= ShareLock) {
      Lock(table, mode);
    }
    OfCommand(table, command);
  }
}

void ExclusiveLocks::OfDrop(const DropStmt* drop, Node* object) {
  const ObjectType type = drop->removeType;
  if (type == OBJECT_TRIGGER || type == OBJECT_POLICY || type == OBJECT_RULE) {
    const List* name = castNode(List, object);
    List* table = list_truncate(list_copy(name), list_length(name) - 1);
    Relation rel = nullptr;
    const Oid relation = PermittedRelation(makeRangeVarFromNameList(table));
    // With IF EXISTS and no such object, the table does not stay locked.
    if (OidIsValid(relation) &&
        OidIsValid(get_object_address(type, object, &rel, AccessShareLock, true).objectId)) {
      relation_close(rel, NoLock);
      Lock(relation);
    }
  } else if (type == OBJECT_TABLE || type == OBJECT_INDEX || type == OBJECT_VIEW ||
             type == OBJECT_MATVIEW || type == OBJECT_SEQUENCE || type == OBJECT_FOREIGN_TABLE) {
    OfDropRelation(drop, castNode(List, object));
  } else if (drop->behavior == DROP_CASCADE || type == OBJECT_EXTENSION) {
    LockAll(RelationsDroppedWith(drop, object));
  }
}

void ExclusiveLocks::OfDropRelation(const DropStmt* drop, List* name) {
  const Oid relation = PermittedRelation(makeRangeVarFromNameList(name), MayDrop);
  const char kind = get_rel_relkind(relation);
  if (drop->removeType == OBJECT_INDEX) {
    LockFamily(IndexGetRelation(relation, true), kind == RELKIND_PARTITIONED_INDEX);
  } else if (OidIsValid(relation)) {
    const bool cascades = drop->behavior == DROP_CASCADE;
    LockParent(get_rel_relispartition(relation) ? get_partition_parent(relation, true)
                                                : InvalidOid);
    LockFamily(relation, cascades || kind == RELKIND_PARTITIONED_TABLE);
    LockAll(ForeignKeyPeers(relation, [&](const auto& key, auto /*columns*/, bool is_own) {
      return (is_own && !OidIsValid(key.conparentid)) || (!is_own && cascades);
    }));
    dependents_ = list_concat(
        dependents_, RelationsDroppedWith({RelationRelationId, relation, 0}, drop->behavior));
  }
}

// The table comes first: its writers lock the indexes after it.
void ExclusiveLocks::OfReindex(const ReindexStmt* reindex) {
  const Oid named = HasOption(reindex->params, "concurrently")
                        ? InvalidOid
                        : PermittedRelation(reindex->relation);
  const Oid table = reindex->kind == REINDEX_OBJECT_INDEX ? IndexGetRelation(named, true) : named;
  Lock(table, ShareLock);
  if (Relation rel = OidIsValid(table) ? try_relation_open(table, ShareLock) : nullptr) {
    const List* indexes = table == named ? RelationGetIndexList(rel) : list_make1_oid(named);
    relation_close(rel, NoLock);
    FenceLockedTables();
    LockAll(indexes);
  }
}

void ExclusiveLocks::OfTruncate(const TruncateStmt* truncate) {
  List* tables = LockNamed(truncate->relations, MayTruncate);
  while (const List* more =
             truncate->behavior == DROP_CASCADE ? heap_truncate_find_FKs(tables) : NIL) {
    LockAll(more);
    tables = list_concat(tables, more);
  }
  for (int i = 0; truncate->restart_seqs && i < list_length(tables); ++i) {
    if (const Oid table = list_nth_oid(tables, i);
        get_rel_relkind(table) != '\0' && compat::OwnsRelation(table)) {
      LockAll(getOwnedSequences(table));
    }
  }
}

void ExclusiveLocks::OfRename(const RenameStmt* rename) {
  if (rename->relation != nullptr && rename->renameType != OBJECT_INDEX) {
    LockFamily(PermittedRelation(rename->relation),
               rename->renameType == OBJECT_COLUMN && rename->relation->inh);
  }
}

// Of the statements that lock just the relation that they name.
const RangeVar* SoleLockedRelation(Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterObjectSchemaStmt:
      return castNode(AlterObjectSchemaStmt, statement)->relation;
    case T_AlterPolicyStmt:
      return castNode(AlterPolicyStmt, statement)->table;
    case T_ClusterStmt:
      return castNode(ClusterStmt, statement)->relation;
    case T_CreatePolicyStmt:
      return castNode(CreatePolicyStmt, statement)->table;
    case T_RuleStmt:
      return castNode(RuleStmt, statement)->relation;
    case T_RefreshMatViewStmt: {
      const RefreshMatViewStmt* refresh = castNode(RefreshMatViewStmt, statement);
      return refresh->concurrent ? nullptr : refresh->relation;
    }
    case T_ViewStmt:
      return castNode(ViewStmt, statement)->replace ? castNode(ViewStmt, statement)->view : nullptr;
    default:
      return nullptr;
  }
}

void ExclusiveLocks::OfStatement(Node* statement) {
  if (IsA(statement, AlterTableStmt)) {
    OfAlterTable(castNode(AlterTableStmt, statement));
  } else if (IsA(statement, DropStmt)) {
    const DropStmt* drop = castNode(DropStmt, statement);
    for (int i = 0; i < list_length(drop->objects) && !drop->concurrent; ++i) {
      OfDrop(drop, static_cast<Node*>(list_nth(drop->objects, i)));
    }
    LockAll(dependents_);
  } else if (IsA(statement, DropOwnedStmt)) {
    LockAll(RelationsDroppedWith(castNode(DropOwnedStmt, statement)));
  } else if (IsA(statement, ReindexStmt)) {
    OfReindex(castNode(ReindexStmt, statement));
  } else if (IsA(statement, TruncateStmt)) {
    OfTruncate(castNode(TruncateStmt, statement));
  } else if (IsA(statement, RenameStmt)) {
    OfRename(castNode(RenameStmt, statement));
  } else if (IsA(statement, LockStmt)) {
    const LockStmt* lock = castNode(LockStmt, statement);
    wait_ = !lock->nowait;
    LockNamed(lock->relations, compat::MayLockTable, lock->mode);
  } else if (IsA(statement, IndexStmt) && !castNode(IndexStmt, statement)->concurrent) {
    const RangeVar* table = castNode(IndexStmt, statement)->relation;
    LockPartitions(PermittedRelation(table), ShareLock, table->inh);
  } else if (IsA(statement, CreateTrigStmt)) {
    const CreateTrigStmt* trigger = castNode(CreateTrigStmt, statement);
    LockPartitions(PermittedRelation(trigger->relation, MayAddTrigger), ShareRowExclusiveLock,
                   trigger->row);
  } else if (IsA(statement, CreateStmt) && castNode(CreateStmt, statement)->partbound != nullptr) {
    const CreateStmt* create = castNode(CreateStmt, statement);
    if (!create->if_not_exists || !OidIsValid(RangeVarGetRelid(create->relation, NoLock, true))) {
      LockParent(PermittedRelation(linitial_node(RangeVar, create->inhRelations)));
    }
  } else {
    Lock(PermittedRelation(SoleLockedRelation(statement)));
  }
}

}  // namespace

void TakeExclusiveLocks(Node* statement) {
  const bool may_lock = IsA(statement, LockStmt)
                            ? castNode(LockStmt, statement)->mode >= ShareLock
                            : !XactReadOnly || IsA(statement, VacuumStmt) ||
                                  IsA(statement, ReindexStmt) || IsA(statement, ClusterStmt);
  if (!may_lock || !(IsJustPromoted() || HasOtherInstances()) || IsInParallelMode()) {
    return;
  }
  PromiseToLogLocks();
  ExclusiveLocks locks;
  locks.OfStatement(statement);
  if (locks.taken()) {
    FenceLockedTables();
  }
}

}  // namespace pgquorum::fusion::server
