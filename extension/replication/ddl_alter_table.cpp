#include "extension/replication/ddl_alter_table.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commands/tablecmds.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "extension/guards/trigger_names.h"
#include "extension/replication/ddl_classes.h"
#include "extension/replication/ddl_targets.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

bool NamesCaptureTrigger(const AlterTableCmd* command) {
  const AlterTableType type = command->subtype;
  return (type == AT_EnableTrig || type == AT_EnableAlwaysTrig || type == AT_EnableReplicaTrig ||
          type == AT_DisableTrig) &&
         guards::IsOwnTrigger(command->name);
}

// Each site has its own capture triggers. capture_trigger::Protect() adds subcommands for them to
// those for all triggers, and does so at every site.
bool IsForCaptureTriggers(Scope& scope, const AlterTableStmt* alter) {
  int named = 0;
  bool for_all = false;
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    const auto* command = lfirst_node(AlterTableCmd, cell);
    const AlterTableType type = command->subtype;
    named += NamesCaptureTrigger(command) ? 1 : 0;
    for_all = for_all || type == AT_EnableTrigAll || type == AT_DisableTrigAll ||
              type == AT_EnableTrigUser || type == AT_DisableTrigUser;
  }
  scope.local = named > 0 && !for_all;
  return named == list_length(alter->cmds);
}

// The server reports a missing privilege or index itself.
void CheckReplicaIdentity(Oid table, const ReplicaIdentityStmt* identity) {
  if (identity->identity_type == REPLICA_IDENTITY_FULL ||
      !hooks::replicated_ddl::IsReplicated(table) || !compat::OwnsRelation(table) ||
      (identity->name != nullptr &&
       !OidIsValid(get_relname_relid(identity->name, get_rel_namespace(table))))) {
    return;
  }
  Refuse("a replicated table must keep REPLICA IDENTITY FULL",
         "Leave this change out. Subscribers work with FULL as well.");
}

void AddPartitionCommand(Scope& scope, const AlterTableCmd* command) {
  const auto* partition = castNode(PartitionCmd, command->def);
  if (partition->concurrent) {
    Refuse("a partition in a replicated schema cannot be detached concurrently",
           "Run DETACH PARTITION without CONCURRENTLY.");
  }
  Oid table = RangeVarGetRelid(partition->name, NoLock, true);
  if (command->subtype == AT_AttachPartition && ReplicatedRoot(table) == table) {
    scope.attached = table;
  }
  AddLock(scope, partition->name, AccessExclusiveLock);
  scope.locks_references = true;
}

// A partition's own foreign keys are part of the table's definition, which all sites share.
bool ChangesForeignKey(Oid table, const AlterTableCmd* command) {
  if (command->subtype == AT_AddConstraint) {
    return castNode(Constraint, command->def)->contype == CONSTR_FOREIGN;
  }
  if (command->subtype == AT_AlterConstraint) {  // which may start or stop enforcing it
    return true;
  }
  Oid constraint = command->subtype == AT_DropConstraint
                       ? get_relation_constraint_oid(table, command->name, true)
                       : InvalidOid;
  HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (row == nullptr) {
    return false;
  }
  bool foreign =
      reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->contype == CONSTRAINT_FOREIGN;
  ReleaseSysCache(row);
  return foreign;
}

// Other tables may have columns of these types, whose values in transit have the old attributes.
void AddRowTypes(Scope& scope, Oid table) {
  if (!OidIsValid(table) || !compat::OwnsRelation(table)) {
    return;
  }
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(table, NoLock, nullptr)) {
    scope.objects =
        lappend_oid(lappend_oid(scope.objects, TypeRelationId), get_rel_type_id(lfirst_oid(cell)));
  }
}

}  // namespace

void AddReferences(Scope& scope, Node* element) {
  if (IsA(element, ColumnDef)) {
    ListCell* cell = nullptr;
    foreach (cell, castNode(ColumnDef, element)->constraints) {
      AddReferences(scope, static_cast<Node*>(lfirst(cell)));
    }
  } else if (IsA(element, Constraint) && castNode(Constraint, element)->contype == CONSTR_FOREIGN) {
    AddLock(scope, castNode(Constraint, element)->pktable, ShareRowExclusiveLock);
  }
}

void AddAlterTable(Scope& scope, const AlterTableStmt* alter) {
  if (IsForCaptureTriggers(scope, alter)) {
    return;
  }
  AddRelation(scope, alter->relation, AlterTableGetLockLevel(alter->cmds));
  Oid table = RangeVarGetRelid(alter->relation, NoLock, true);
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    const auto* command = lfirst_node(AlterTableCmd, cell);
    AlterTableType type = command->subtype;
    // The subtype decides what `def` is, and which of its fields are set.
    if (ClassOf(type) == DdlClass::kRefused) {
      RefuseUnclassed();
    } else if (type == AT_AddColumn || type == AT_AddConstraint) {
      AddReferences(scope, command->def);
    } else if (type == AT_AddInherit || type == AT_DropInherit) {
      AddLock(scope, castNode(RangeVar, command->def), ShareLock);
    } else if (type == AT_ReplicaIdentity) {
      CheckReplicaIdentity(table, castNode(ReplicaIdentityStmt, command->def));
    } else if (type == AT_AttachPartition && alter->objtype == OBJECT_INDEX) {
      AddLock(scope, alter->relation, ShareRowExclusiveLock);  // a valid index may become the key
    }
    if (type == AT_AddColumn || type == AT_DropColumn) {
      AddRowTypes(scope, table);
    }
    scope.locks_references = scope.locks_references || type == AT_DropConstraint ||
                             type == AT_AlterConstraint || type == AT_DropColumn ||
                             type == AT_AlterColumnType;
    if (scope.shared && alter->objtype == OBJECT_TABLE &&
        (type == AT_AttachPartition || type == AT_DetachPartition)) {
      AddLock(scope, alter->relation, ShareRowExclusiveLock);
      AddPartitionCommand(scope, command);
    } else if (OidIsValid(scope.table) && scope.table != table &&
               ChangesForeignKey(table, command)) {
      scope.shared = true;
      scope.local = false;
    }
  }
}

}  // namespace pgquorum::replication::server::schema_changes
