// The entry of Cache Fusion's module. Rows of fusion tables are neither in PostgreSQL's buffers nor
// in its WAL, so these handlers give them their snapshots, commits and locks, and let a standby
// instance write. The postmaster of a server with a storage loads the module, for its shared
// memory.
#include "extension/fusion/engine/database_copy.h"
#include "extension/fusion/engine/memory.h"
#include "extension/fusion/engine/mixed.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/publications.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/snapshots.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/index/catalog_names.h"
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/instance/advisory_locks.h"
#include "extension/fusion/instance/call_helper.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/lock_records.h"
#include "extension/fusion/instance/locked_relations.h"
#include "extension/fusion/instance/member.h"
#include "extension/fusion/instance/table_locks.h"
#include "extension/fusion/parallel/parallel_hint.h"
#include "extension/fusion/standby/notifications.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"
#include "extension/fusion/standby/upserts.h"
#include "extension/fusion/statements/function_calls.h"
#include "extension/fusion/statements/fusion_utility.h"
#include "extension/fusion/statements/heap_truncation.h"
#include "extension/fusion/statements/relation_info.h"
#include "extension/fusion/statements/relation_sizes.h"
#include "extension/fusion/statements/slot_warning.h"
#include "extension/fusion/statements/swapped_files.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "catalog/pg_class.h"
#include "catalog/pg_database.h"
#include "catalog/pg_inherits.h"
#include "executor/executor.h"
#include "storage/shmem.h"
#include "utils/guc.h"
}

#include "pgcommon/compat_snapshot.h"
#include "pgcommon/guard.h"
#include "extension/hooks/events.h"
#include "extension/hooks/interfaces.h"
#include "extension/modules/entry.h"

namespace pgquorum::fusion::server {
namespace {

void RewriteForFusion(Query*& query, const char* /*text*/) {
  if (IsStandbyTransaction()) {
    query = RewriteForStandby(query);
  }
  RedirectAdvisoryLocks(query);
  relation_sizes::ReplaceCalls(query);
  ShowBuiltinIndexMethods(query);
}

void NumberSnapshot(const hooks::QueryStart& start) {
  if (start.runs) {
    NoteSnapshot(start.query->snapshot);
  }
  ShowComparedIndexes(start.query->plannedstmt);
}

void StartOnStandby(hooks::StartQuery next, QueryDesc* query, int flags) {
  if ((flags & EXEC_FLAG_EXPLAIN_ONLY) != 0 || !hooks::Writes(query) || !WritesOnStandby()) {
    next(query, flags);
    return;
  }
  const bool before = XactReadOnly;
  XactReadOnly = !MayRunOnStandby(query->plannedstmt);
  pg::Finally([&] { next(query, flags); }, [&] { XactReadOnly = before; });
  NoteStandbyStatement(query);
}

void AdaptPlanState(const hooks::QueryStart& start) {
  if (Memory() == nullptr) {
    return;
  }
  NoteSnapshot(start.query->snapshot);  // distributed tables may have advanced it
  StopReadingAhead(start.query->planstate, nullptr);
  if (start.query->operation == CMD_INSERT || start.query->plannedstmt->hasModifyingCTE) {
    PrepareConflictChecks(start.query);
  }
}

// An instance numbers no snapshot while it joins, or a catalog change is committing. Each parallel
// worker would then take a number of its own.
bool LacksCommitNumber(const QueryDesc* query) {
  return IsInstance() && compat::SnapshotNumber(query->snapshot) == 0 && MayUseHere() &&
         Memory()->state.load() <= OpenState::kOpen;
}

// A parallel worker does not know which changes are this transaction's own. A query that is
// executed again is run without workers: which of the two says so depends on the minor version.
void RunWithWorkers(hooks::RunQuery next, hooks::QueryRun run) {
  int settings_level = 0;
  if (run.query->plannedstmt->parallelModeNeeded) {
    if (HasChanges() || LacksCommitNumber(run.query)) {
      run.once = false;
      run.query->already_executed = true;
    } else if (!compat::kServerMaintainsSnapshotNumber) {
      settings_level = OfferNumberToWorkers(run.query->snapshot);
    }
  }
  next(run);
  if (settings_level != 0) {
    AtEOXact_GUC(true, settings_level);
  }
}

void FollowObject(ObjectAccessType access, Oid catalog, Oid object, int part) {
  const bool relation = catalog == RelationRelationId && part == 0;
  if (access == OAT_FUNCTION_EXECUTE) {
    RefuseLocalAdvisoryLock(object);
  } else if (access == OAT_POST_CREATE && relation) {
    AdoptIndex(object);
    TableMade(object);
  } else if (access == OAT_POST_ALTER && relation) {
    TableAltered(object);
  } else if (access == OAT_DROP && relation) {
    NoteDroppedRelation(object);
    RelationDropped(object);
  } else if (access == OAT_POST_ALTER && catalog == InheritsRelationId) {
    NoteMaybePublished(object);
  } else if (access == OAT_POST_CREATE && catalog == DatabaseRelationId) {
    CopyTemplate(object);
  } else if (access == OAT_DROP && catalog == DatabaseRelationId) {
    DatabaseDropped(object);
  }
}

void PrepareFusionCommit(hooks::Commit& commit) {
  if (commit.prepares) {
    FenceBeforePrepare();
  } else if (AnnounceCatalogChange()) {
    commit.needs_quorum = true;
  }
  if (HasChanges()) {
    // The rows of a standby instance depend on nothing of this server's WAL.
    commit.needs_gate |= !IsStandbyTransaction();
    commit.needs_quorum |= TransactionIdIsValid(GetTopTransactionIdIfAny());
  }
}

void SetTransactionHandlers(hooks::Handlers& handlers) {
  handlers.check_commit = [](const hooks::Commit& commit) {
    RefusePartialCommit();
    RefuseSwappedFiles();
    if (commit.prepares) {
      RefuseToPrepareNotifications();
    } else {
      PrepareNotifications();
    }
    RequireTableLocks();
  };
  handlers.prepare_commit = PrepareFusionCommit;
  handlers.decide_commit = [](const hooks::Commit& commit) {
    if (commit.prepares) {
      BeforePrepare();
    } else {
      BeforeCommit();
    }
    AwaitOutcomeOfNotifier();
  };
  // A parallel worker never commits by itself, but it has announced what it reads.
  handlers.end_transaction = [](XactEvent event) {
    const bool aborts = event == XACT_EVENT_ABORT || event == XACT_EVENT_PARALLEL_ABORT;
    if (aborts) {
      AfterAbort();
    } else {
      AfterCommit();
    }
    ReleaseTableLocks(InvalidSubTransactionId);
    if (aborts) {
      ForgetNotifications(InvalidSubTransactionId);
    }
  };
  handlers.subtransaction = [](SubXactEvent event) {
    if (event == SUBXACT_EVENT_COMMIT_SUB || event == SUBXACT_EVENT_ABORT_SUB) {
      EndSubtransaction(event == SUBXACT_EVENT_COMMIT_SUB);
    }
    if (event == SUBXACT_EVENT_ABORT_SUB) {
      ReleaseTableLocks(GetCurrentSubTransactionId());
      ForgetNotifications(GetCurrentSubTransactionId());
    }
  };
  hooks::g_fusion.has_changes = HasChanges;
}

// Only with storage can a query read or write a fusion table.
void SetStorageHandlers(hooks::Handlers& handlers) {
  handlers.request_memory = [] { RequestAddinShmemSpace(MemoryBytes()); };
  handlers.create_memory = CreateMemory;
  handlers.before_query = NumberSnapshot;
  handlers.start_query = StartOnStandby;
  handlers.after_query_start = AdaptPlanState;
  handlers.run_query = RunWithWorkers;
  // Before the AFTER triggers: whether rows of fusion tables and others may meet.
  handlers.finish_query = [](hooks::FinishQuery next, QueryDesc* query) {
    NoteWrittenRows(query);
    next(query);
  };
  handlers.after_decode = WarnOfNewSlot;
  handlers.writes_on_standby = WritesOnStandby;
  hooks::g_fusion.is_open_instance = [] {
    return IsInstance() && Memory()->state.load() == OpenState::kOpen;
  };
  handlers.discard_sequences = ForgetDrawnValues;
  handlers.before_replay = FilterReplayedLocks;
  hooks::g_fusion.register_listener = RegisterListener;
}

hooks::Handlers FusionHandlers() {
  hooks::Handlers handlers = {};
  // A standby learns of fusion tables by WAL alone, and may be promoted.
  handlers.run_utility = fusion_utility::Run;
  // Without the setting, the catalogs may still hold fusion tables, which need their guards.
  if (!Configured() && !HasHadStorage()) {
    return handlers;
  }
  handlers.before_plan = RewriteForFusion;
  handlers.plan = PlanWithParallelHint;
  handlers.describe_relation = hooks::DescribeFusionTable;
  handlers.before_utility = [](pg::UtilityCall& call) {
    fusion_utility::Before(call);
    return false;
  };
  handlers.access_object = FollowObject;
  handlers.watches_function = WatchesFunction;
  handlers.before_function = DivertFileReader;
  SetTransactionHandlers(handlers);
  if (Configured()) {
    SetStorageHandlers(handlers);
  }
  return handlers;
}

void AttachFusion(bool member) {
  hooks::Attach(hooks::Part::kFusion, FusionHandlers());
  if (member && Configured()) {
    WrapSequencesOfInstance();
    WrapNotifyOfInstance();
    WrapHeapVacuumOfInstance();
  }
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_MODULE(pgquorum::fusion::server::AttachFusion);
