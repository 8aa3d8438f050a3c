#include "extension/replication/capture_trigger.h"

#include <string_view>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/heap.h"
#include "catalog/namespace.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/internal_function.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "extension/guards/trigger_names.h"

namespace pgquorum::replication::server::capture_trigger {

namespace {

Oid TableNamed(const RangeVar* name) {
  return RangeVarGetRelid(name, NoLock, true);
}

// If the statement then fails, so does this. With IF EXISTS and no such trigger, it would not.
void NoteGap(Oid table, const char* trigger) {
  if (guards::IsOwnTrigger(trigger) && guc::replicate_ddl &&
      OidIsValid(get_trigger_oid(table, trigger, true)) &&
      OidIsValid(pg::FindInternalFunction("note_capture_gap", 1))) {
    pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.note_capture_gap('%u')", table));
  }
}

// Subcommands that give our triggers of the table their present state back.
List* RestoringCommands(Oid table) {
  List* commands = NIL;
  Relation triggers = table_open(TriggerRelationId, AccessShareLock);
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_trigger_tgrelid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(table));
  SysScanDesc scan = systable_beginscan(triggers, TriggerRelidNameIndexId, true, nullptr, 1, &key);
  while (HeapTuple row = systable_getnext(scan)) {
    const auto* trigger = reinterpret_cast<Form_pg_trigger>(GETSTRUCT(row));
    if (guards::IsOwnTrigger(NameStr(trigger->tgname))) {
      auto* command = makeNode(AlterTableCmd);
      command->subtype = trigger->tgenabled == TRIGGER_DISABLED ? AT_DisableTrig : AT_EnableTrig;
      command->name = pstrdup(NameStr(trigger->tgname));
      commands = lappend(commands, command);
    }
  }
  systable_endscan(scan);
  table_close(triggers, AccessShareLock);
  return commands;
}

PlannedStmt* ProtectFromAlterTable(PlannedStmt* statement) {
  const auto* alter = castNode(AlterTableStmt, statement->utilityStmt);
  bool all = false;
  bool named = false;
  ListCell* cell = nullptr;
  foreach (cell, alter->cmds) {
    const auto* command = lfirst_node(AlterTableCmd, cell);
    const AlterTableType type = command->subtype;
    all = all || type == AT_DisableTrigAll || type == AT_DisableTrigUser ||
          type == AT_EnableTrigAll || type == AT_EnableTrigUser;
    named = named || (type == AT_EnableTrig && guards::IsOwnTrigger(command->name));
    if (type == AT_DisableTrig) {
      NoteGap(TableNamed(alter->relation), command->name);
    }
  }
  List* restoring = all && !named ? RestoringCommands(TableNamed(alter->relation)) : NIL;
  if (restoring == NIL) {
    return statement;
  }
  auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
  auto* extended = castNode(AlterTableStmt, copy->utilityStmt);
  extended->cmds = list_concat(extended->cmds, restoring);
  return copy;
}

void NoteDroppedTriggers(const DropStmt* drop) {
  ListCell* cell = nullptr;
  foreach (cell, drop->removeType == OBJECT_TRIGGER ? drop->objects : NIL) {
    List* name = list_copy(lfirst_node(List, cell));  // the table's, then the trigger's
    const char* trigger = strVal(llast(name));
    if (guards::IsOwnTrigger(trigger)) {
      NoteGap(TableNamed(makeRangeVarFromNameList(list_delete_last(name))), trigger);
    }
  }
}

bool BypassesTriggers() {
  // Rows with an origin come from elsewhere. pgquorum's own functions turn replicate_ddl off.
  return SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA && guc::replicate_ddl &&
         replorigin_session_origin == InvalidRepOriginId && !compat::AmBackgroundWorker();
}

void RefuseBypassingTruncate(const TruncateStmt* truncate) {
  List* tables = NIL;
  ListCell* cell = nullptr;
  foreach (cell, truncate->relations) {
    tables = lappend_oid(tables, TableNamed(lfirst_node(RangeVar, cell)));
  }
  if (truncate->behavior == DROP_CASCADE) {
    for (List* more = tables; more != NIL; tables = list_concat(tables, more)) {
      more = heap_truncate_find_FKs(tables);
    }
  }
  foreach (cell, tables) {
    RefuseBypass(lfirst_oid(cell));
  }
}

}  // namespace

PlannedStmt* Protect(PlannedStmt* statement) {
  Node* node = statement->utilityStmt;
  if (IsA(node, AlterTableStmt)) {
    return ProtectFromAlterTable(statement);
  }
  if (IsA(node, DropStmt)) {
    NoteDroppedTriggers(castNode(DropStmt, node));
  } else if (IsA(node, RenameStmt) && castNode(RenameStmt, node)->renameType == OBJECT_TRIGGER) {
    NoteGap(TableNamed(castNode(RenameStmt, node)->relation), castNode(RenameStmt, node)->subname);
  } else if (IsA(node, TruncateStmt) && BypassesTriggers()) {
    RefuseBypassingTruncate(castNode(TruncateStmt, node));
  }
  return statement;
}

void RefuseBypass(Oid table) {
  if (BypassesTriggers() && hooks::replicated_ddl::IsReplicated(table)) {
    ereport(
        ERROR,
        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
         errmsg("cannot write replicated table \"%s\" while session_replication_role is replica",
                get_rel_name(table)),
         errdetail("The capture trigger would not fire, so the sites could come to differ."),
         errhint("SET session_replication_role = origin. To load rows without the "
                 "application's triggers, use ALTER TABLE ... DISABLE TRIGGER USER.")));
  }
}

}  // namespace pgquorum::replication::server::capture_trigger
