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

namespace pgquorum::hooks {
namespace {

namespace server = fusion::server;

void RewriteForFusion(Query*& query, const char* /*text*/) {
  if (server::IsStandbyTransaction()) {
    query = server::RewriteForStandby(query);
  }
  server::RedirectAdvisoryLocks(query);
  relation_sizes::ReplaceCalls(query);
  server::ShowBuiltinIndexMethods(query);
}

void NumberSnapshot(const QueryStart& start) {
  if (start.runs) {
    server::NoteSnapshot(start.query->snapshot);
  }
  server::ShowComparedIndexes(start.query->plannedstmt);
}

void StartOnStandby(StartQuery next, QueryDesc* query, int flags) {
  if ((flags & EXEC_FLAG_EXPLAIN_ONLY) != 0 || !Writes(query) || !server::WritesOnStandby()) {
    next(query, flags);
    return;
  }
  const bool before = XactReadOnly;
  XactReadOnly = !server::MayRunOnStandby(query->plannedstmt);
  pg::Finally([&] { next(query, flags); }, [&] { XactReadOnly = before; });
  server::NoteStandbyStatement(query);
}

void AdaptPlanState(const QueryStart& start) {
  if (server::Memory() == nullptr) {
    return;
  }
  server::NoteSnapshot(start.query->snapshot);  // distributed tables may have advanced it
  server::StopReadingAhead(start.query->planstate, nullptr);
  if (start.query->operation == CMD_INSERT || start.query->plannedstmt->hasModifyingCTE) {
    server::PrepareConflictChecks(start.query);
  }
}

// An instance numbers no snapshot while it joins, or a catalog change is committing. Each parallel
// worker would then take a number of its own.
bool LacksCommitNumber(const QueryDesc* query) {
  return server::IsInstance() && compat::SnapshotNumber(query->snapshot) == 0 &&
         server::MayUseHere() && server::Memory()->state.load() <= server::OpenState::kOpen;
}

// A parallel worker does not know which changes are this transaction's own. A query that is
// executed again is run without workers: which of the two says so depends on the minor version.
void RunWithWorkers(RunQuery next, QueryRun run) {
  int settings_level = 0;
  if (run.query->plannedstmt->parallelModeNeeded) {
    if (server::HasChanges() || LacksCommitNumber(run.query)) {
      run.once = false;
      run.query->already_executed = true;
    } else if (!compat::kServerMaintainsSnapshotNumber) {
      settings_level = server::OfferNumberToWorkers(run.query->snapshot);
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
    server::RefuseLocalAdvisoryLock(object);
  } else if (access == OAT_POST_CREATE && relation) {
    server::AdoptIndex(object);
    server::TableMade(object);
  } else if (access == OAT_POST_ALTER && relation) {
    server::TableAltered(object);
  } else if (access == OAT_DROP && relation) {
    server::NoteDroppedRelation(object);
    server::RelationDropped(object);
  } else if (access == OAT_POST_ALTER && catalog == InheritsRelationId) {
    server::NoteMaybePublished(object);
  } else if (access == OAT_POST_CREATE && catalog == DatabaseRelationId) {
    server::CopyTemplate(object);
  } else if (access == OAT_DROP && catalog == DatabaseRelationId) {
    server::DatabaseDropped(object);
  }
}

void PrepareFusionCommit(Commit& commit) {
  if (commit.prepares) {
    server::FenceBeforePrepare();
  } else if (server::AnnounceCatalogChange()) {
    commit.needs_quorum = true;
  }
  if (server::HasChanges()) {
    // The rows of a standby instance depend on nothing of this server's WAL.
    commit.needs_gate |= !server::IsStandbyTransaction();
    commit.needs_quorum |= TransactionIdIsValid(GetTopTransactionIdIfAny());
  }
}

void SetTransactionHandlers(Handlers& handlers) {
  handlers.check_commit = [](const Commit& commit) {
    server::RefusePartialCommit();
    RefuseSwappedFiles();
    if (commit.prepares) {
      server::RefuseToPrepareNotifications();
    } else {
      server::PrepareNotifications();
    }
    server::RequireTableLocks();
  };
  handlers.prepare_commit = PrepareFusionCommit;
  handlers.decide_commit = [](const Commit& commit) {
    if (commit.prepares) {
      server::BeforePrepare();
    } else {
      server::BeforeCommit();
    }
    server::AwaitOutcomeOfNotifier();
  };
  // A parallel worker never commits by itself, but it has announced what it reads.
  handlers.end_transaction = [](XactEvent event) {
    const bool aborts = event == XACT_EVENT_ABORT || event == XACT_EVENT_PARALLEL_ABORT;
    if (aborts) {
      server::AfterAbort();
    } else {
      server::AfterCommit();
    }
    server::ReleaseTableLocks(InvalidSubTransactionId);
    if (aborts) {
      server::ForgetNotifications(InvalidSubTransactionId);
    }
  };
  handlers.subtransaction = [](SubXactEvent event) {
    if (event == SUBXACT_EVENT_COMMIT_SUB || event == SUBXACT_EVENT_ABORT_SUB) {
      server::EndSubtransaction(event == SUBXACT_EVENT_COMMIT_SUB);
    }
    if (event == SUBXACT_EVENT_ABORT_SUB) {
      server::ReleaseTableLocks(GetCurrentSubTransactionId());
      server::ForgetNotifications(GetCurrentSubTransactionId());
    }
  };
  g_fusion.has_changes = server::HasChanges;
}

// Only with storage can a query read or write a fusion table.
void SetStorageHandlers(Handlers& handlers) {
  handlers.request_memory = [] { RequestAddinShmemSpace(server::MemoryBytes()); };
  handlers.create_memory = server::CreateMemory;
  handlers.before_query = NumberSnapshot;
  handlers.start_query = StartOnStandby;
  handlers.after_query_start = AdaptPlanState;
  handlers.run_query = RunWithWorkers;
  // Before the AFTER triggers: whether rows of fusion tables and others may meet.
  handlers.finish_query = [](FinishQuery next, QueryDesc* query) {
    server::NoteWrittenRows(query);
    next(query);
  };
  handlers.after_decode = WarnOfNewSlot;
  handlers.writes_on_standby = server::WritesOnStandby;
  g_fusion.is_open_instance = [] {
    return server::IsInstance() && server::Memory()->state.load() == server::OpenState::kOpen;
  };
  handlers.discard_sequences = server::ForgetDrawnValues;
  handlers.before_replay = server::FilterReplayedLocks;
  g_fusion.register_listener = server::RegisterListener;
}

Handlers FusionHandlers() {
  Handlers handlers = {};
  // A standby learns of fusion tables by WAL alone, and may be promoted.
  handlers.run_utility = fusion_utility::Run;
  // Without the setting, the catalogs may still hold fusion tables, which need their guards.
  if (!server::Configured() && !server::HasHadStorage()) {
    return handlers;
  }
  handlers.before_plan = RewriteForFusion;
  handlers.plan = server::PlanWithParallelHint;
  handlers.describe_relation = DescribeFusionTable;
  handlers.before_utility = [](UtilityCall& call) {
    fusion_utility::Before(call);
    return false;
  };
  handlers.access_object = FollowObject;
  handlers.watches_function = WatchesFunction;
  handlers.before_function = DivertFileReader;
  SetTransactionHandlers(handlers);
  if (server::Configured()) {
    SetStorageHandlers(handlers);
  }
  return handlers;
}

void AttachFusion(bool member) {
  Attach(Part::kFusion, FusionHandlers());
  if (member && server::Configured()) {
    server::WrapSequencesOfInstance();
    server::WrapNotifyOfInstance();
    server::WrapHeapVacuumOfInstance();
  }
}

}  // namespace
}  // namespace pgquorum::hooks

PGQUORUM_MODULE(pgquorum::hooks::AttachFusion);
