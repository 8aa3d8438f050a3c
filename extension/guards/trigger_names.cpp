// Keeps the names of multi-master's triggers for it. The guard's name makes a table a replicated
// one, and any trigger with its prefix stays at one site.
#include "extension/guards/trigger_names.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/ask.h"
#include "pgcommon/guard_trigger.h"
#include "pgcommon/internal_function.h"

namespace pgquorum::guards {
namespace {

bool HasOurFunction(const FormData_pg_trigger& trigger) {
  if (strcmp(NameStr(trigger.tgname), replication::kGuardTrigger) == 0) {
    return trigger.tgfoid == pg::FindInternalFunction("replication_guard", 0);
  }
  const Oid schema = get_func_namespace(trigger.tgfoid);
  return schema == get_namespace_oid("pgquorum_internal", false) ||
         schema == get_namespace_oid("crdt", false);
}

void CheckName(const FormData_pg_trigger& trigger) {
  if (IsOwnTrigger(NameStr(trigger.tgname)) && !HasOurFunction(trigger)) {
    const char* schema = get_namespace_name(get_rel_namespace(trigger.tgrelid));
    const char* table = get_rel_name(trigger.tgrelid);
    ereport(ERROR,
            (errcode(ERRCODE_RESERVED_NAME),
             errmsg("trigger name \"%s\" is reserved", NameStr(trigger.tgname)),
             errdetail("system.add_replicated_table() makes the triggers whose names begin with "
                       "\"zz_pgquorum_\"."),
             errhint("Choose another name for this trigger on table %s.",
                     table == nullptr ? "?" : quote_qualified_identifier(schema, table))));
  }
}

// Of one trigger, or of all.
void CheckNames(Oid only) {
  const bool one = OidIsValid(only);
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_trigger_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(only));
  Relation triggers = table_open(TriggerRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(triggers, TriggerOidIndexId, one, nullptr, one ? 1 : 0, &key);
  while (HeapTuple row = systable_getnext(scan)) {
    CheckName(*reinterpret_cast<Form_pg_trigger>(GETSTRUCT(row)));
  }
  systable_endscan(scan);
  table_close(triggers, AccessShareLock);
}

bool IsReplicatedHere(Oid table) {
  if (get_rel_relispartition(table)) {
    List* ancestors = get_partition_ancestors(table);
    table = ancestors == NIL ? table : llast_oid(ancestors);
  }
  return pg::IsInstalled() &&
         pg::AskAsSuperuser(psprintf("SELECT 1 FROM pgquorum_internal.replicated_table"
                                     " WHERE relation OPERATOR(pg_catalog.=) '%u'",
                                     table)) != nullptr;
}

}  // namespace

bool IsDumpOfForeignTrigger(Node* statement, ProcessUtilityContext context) {
  if (context != PROCESS_UTILITY_TOPLEVEL) {
    return false;
  }
  if (IsA(statement, CreateTrigStmt)) {
    const auto* create = castNode(CreateTrigStmt, statement);
    const char* schema = strVal(linitial(create->funcname));
    const bool dumped = IsOwnTrigger(create->trigname) &&
                        (strcmp(schema, "pgquorum_internal") == 0 || strcmp(schema, "crdt") == 0);
    const Oid table = dumped ? RangeVarGetRelid(create->relation, NoLock, true) : InvalidOid;
    return OidIsValid(table) && !IsReplicatedHere(table);
  }
  if (IsA(statement, AlterTableStmt)) {
    const auto* alter = castNode(AlterTableStmt, statement);
    const auto* command = linitial_node(AlterTableCmd, alter->cmds);
    const bool dumped = list_length(alter->cmds) == 1 && command->subtype == AT_DisableTrig &&
                        IsOwnTrigger(command->name);
    const Oid table = dumped ? RangeVarGetRelid(alter->relation, NoLock, true) : InvalidOid;
    return OidIsValid(table) && !OidIsValid(get_trigger_oid(table, command->name, true)) &&
           !IsReplicatedHere(table);
  }
  return false;
}

}  // namespace pgquorum::guards

// pgquorum_internal.check_trigger_names(trigger_id): now, whatever the transaction's snapshot is.
PGQUORUM_FUNCTION(pgquorum_check_trigger_names) {
  pgquorum::guards::CheckNames(PG_GETARG_OID(0));
  PG_RETURN_VOID();
}
