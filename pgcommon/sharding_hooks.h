// How the handlers of distributed tables (extension/sharding/hooks) and the rest of their code call
// each other. That module links libpq, so a process loads it only on first use.
#pragma once

#include "pgcommon/pg.h"
#include "pgcommon/sharding_names.h"
#include "pgcommon/version.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_am.h"
#include "commands/trigger.h"
#include "executor/execdesc.h"
#include "miscadmin.h"
#include "optimizer/paths.h"
#include "optimizer/planner.h"
#include "storage/lock.h"
}

namespace pgquorum::sharding {

inline constexpr char kModule[] = "$libdir/pgquorum_sharding";

struct PlanRequest {
  planner_hook_type planner;
  const char* text;
  int options;
  ParamListInfo parameters;
  int parallel;  // processes that the user asked for; 0: did not ask

  PlannedStmt* Plan(Query* query) const { return planner(query, text, options, parameters); }
};

// Of a catalog change.
enum class ChangeReach { kNone, kDatabase, kServer };

// Shared by the changes; the announcement of a catalog version excludes them.
inline constexpr uint16 kCatalogChangeLock = 16;
inline LOCKTAG CatalogChangeTag(ChangeReach reach) {
  LOCKTAG tag;
  const Oid database = reach == ChangeReach::kServer ? InvalidOid : MyDatabaseId;
  SET_LOCKTAG_OBJECT(tag, database, AccessMethodRelationId, 0, kCatalogChangeLock);
  return tag;
}

// The invalidations that this process has got for new catalog versions.
struct Announcements {
  static constexpr Oid kRelation = AccessMethodRelationId;  // known without a look-up
  uint64 count = 0;                                         // 0: it is no session of a standby
  bool in_transaction = false;  // one came after the start of the present transaction
};

struct ModuleHooks {
  PlannedStmt* (*plan)(Query*, const PlanRequest&);
  set_rel_pathlist_hook_type set_paths;
  // Of a REPEATABLE READ transaction. A utility statement has no executor.
  void (*first_snapshot)(Snapshot, EState*);
  void (*import_snapshot)(const char* name);
  Datum (*export_snapshot)(PGFunction export_here, FunctionCallInfo);
  bool (*may_read_groups)(Oid function);
  // At READ COMMITTED, if nothing has read with the active snapshot.
  void (*before_stable_function)(Oid);
  // At READ COMMITTED, in memory that lasts as long as the action.
  void (*before_rule_action)();
  void (*after_start)(QueryDesc*);
  void (*before_run)(QueryDesc*, bool to_end);
  // Of a statement that writes. COPY has no executor to show.
  void (*after_run)(const EState*);
  // At least before its first call in a statement.
  void (*before_trigger)();
  // For a foreign key's trigger. True: it need not run.
  bool (*settle_foreign_key)(const TriggerData*);
  void (*before_ddl)(Node*);
  void (*after_ddl)(Node*);
  void (*before_catalog_change)(ChangeReach);
  int64_t (*draw_value)(Oid sequence);
  bool (*has_changes)();
  // Before the write gate. True: the local commit decides for several groups.
  bool (*prepare)(XactEvent);
  // After the write gate, at each event.
  void (*on_transaction)(XactEvent);
  void (*on_subtransaction)(SubXactEvent);
};

// The handlers', under the rendezvous variable kModule.
struct Bridge {
  const char* version;
  void (*refuse_writes)();
  bool (*gate_is_open)();
  void (*redirect_to_primary)();
  bool (*is_routed)();
  bool (*serves_primary)();  // the session runs shares of the primary's queries
  void (*enter_standby_scope)();
  void (*refuse_on_standby)(const char* action);  // raises
  Announcements announcements;
  // From this command of the transaction on, none was a MERGE or had a WITH that writes.
  CommandId unmixed_since;
  const bool* distributed_query;
  const bool* atomic_reads;
  const bool* adaptive_dop;
  const int* threshold_rows;
  const int* broadcast_limit_kb;
  const int* timeout_ms;
  const ModuleHooks* module;  // set by the module
};

inline Bridge* FindBridge() {
  static void** const variable = find_rendezvous_variable(kModule);
  return static_cast<Bridge*>(*variable);
}

}  // namespace pgquorum::sharding
