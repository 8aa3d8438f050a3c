#include "base/pinned_settings.h"
#include "pgcommon/stats_memory.h"

#include "extension/member/handlers.h"
#include "pgcommon/port.h"

extern "C" {
#include "storage/lwlock.h"
#include "storage/shmem.h"
}

#include <new>

#include "extension/boot/archive_module.h"
#include "extension/boot/boot.h"
#include "extension/boot/rewind.h"
#include "extension/member/access_mode.h"
#include "extension/member/look_alikes.h"
#include "extension/member/admission.h"
#include "extension/member/commit_gate.h"
#include "extension/member/decoding_gate.h"
#include "extension/member/leader_alias.h"
#include "extension/member/leader_reads.h"
#include "extension/member/lockout_guard.h"
#include "extension/member/monitor_guard.h"
#include "extension/member/query_latency.h"
#include "extension/member/redo_start.h"
#include "extension/member/rewind_source.h"
#include "extension/member/sender_reserve.h"
#include "extension/member/stream_compression.h"
#include "extension/member/standby_sequences.h"
#include "extension/member/tablespace_guard.h"
#include "extension/member/vacate_database.h"
#include "extension/resources.h"
#include "pgcommon/compat_storage.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"
#include "extension/member/commit_order.h"

namespace pgquorum::member {
namespace {

void RequestMemberMemory() {
  resources::RequestSharedMemory();
  boot::RequestArchiveMemory();
  RequestAddinShmemSpace(sizeof(shared::StatsMemory));
}

void CreateMemberMemory() {
  boot::InitializeSharedMemory();
  admission::g_gate = &shmem::Created()->gate;
  bool found = false;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  void* bytes = ShmemInitStruct(shmem::kStatsName, sizeof(shared::StatsMemory), &found);
  LWLockRelease(AddinShmemInitLock);
  auto* memory = new (bytes) shared::StatsMemory();
  memory->size = sizeof(shared::StatsMemory);
  *find_rendezvous_variable(shmem::kStatsName) = memory;
}

void PinServerSettings() {
  pg::IgnoreReadOnlyDefault();
  for (const auto& [groups, name, value] : pinned::kSettings) {
    if ((groups & pinned::kSetByServer) != 0 && GetConfigOption(name, true, false) != nullptr) {
      pg::SetAtLogin(name, value);
    }
  }
}

void AdmitLogin(const hooks::Login& login) {
  // A new process has the setting from the postmaster, without its assign hook having run here.
  shmem::NoteSyncGeneration(static_cast<uint64_t>(guc::sync_generation));
  if (login.authenticated && !login.routed) {
    admission::AwaitSettling();
    stream_compression::InstallSender(login.port);
    admission::CheckLogin(login.port.user_name);
    sender_reserve::Check(login.port.user_name);
    admission::MarkSession();
    send_buffer::Apply(guc::wal_sender_buffer_size);
  }
  // Only a superuser's login could ask for this. A library that is missing would end the session.
  if (login.authenticated && strcmp(login.port.user_name, "pgquorum_replicator") == 0) {
    pg::SetAtLogin("session_preload_libraries", "", PGC_SUSET);
  }
  if (login.HasOption(pinned::kOwnLogin)) {
    PinServerSettings();
  } else if (login.HasOption(pinned::kCommandMark)) {
    pg::IgnoreReadOnlyDefault();
  }
  if (login.HasOption(boot::kFirstSegmentSetting)) {
    hooks::Handlers handlers = {};
    handlers.after_analysis = FilterRewindListing;
    hooks::Attach(hooks::Part::kMember, handlers);
  }
}

void GateWrites() {
  if (!hooks::Any<&hooks::Handlers::writes_on_standby>()) {
    commit_gate::RefuseWrites();
  }
}

void GateQuery(const hooks::QueryStart& start) {
  if (unlikely(admission::MayHoldBack())) {
    monitor_guard::CheckQuery(start.query->plannedstmt);
  }
  if (start.writes) {
    GateWrites();
  }
  if (start.runs) {
    leader_reads::Confirm();
  }
}

bool GateUtility(pg::UtilityCall& call) {
  Node* node = call.statement->utilityStmt;
  monitor_guard::CheckUtility(node);
  const LogStmtLevel level = GetCommandLogLevel(node);
  // ALTER SYSTEM writes no WAL, and repairs what may have closed the gate.
  if ((level == LOGSTMT_DDL || level == LOGSTMT_MOD) && !IsA(node, AlterSystemStmt)) {
    GateWrites();
  }
  if (IsA(node, CopyStmt)) {
    leader_reads::Confirm();
  }
  VacateDatabase(node);
  return false;
}

// COMMIT PREPARED and ROLLBACK PREPARED have no transaction id of their own, so the gate would not
// see them at pre-commit.
void GatePrepared(hooks::RunUtility next, pg::UtilityCall call) {
  if (!call.EndsPrepared()) {
    next(call);
    return;
  }
  commit_gate::BeginCommit();
  if (castNode(TransactionStmt, call.statement->utilityStmt)->kind == TRANS_STMT_COMMIT_PREPARED) {
    commit_order::BeginCommit();
  }
  bool done = false;
  pg::Finally(
      [&] {
        next(call);
        done = true;
      },
      [&] {
        if (done) {
          commit_gate::EndCommit();
        } else {
          commit_gate::AbortCommit();
        }
      });
}

void GuardStatement(hooks::RunUtility next, pg::UtilityCall call) {
  Node* node = call.statement->utilityStmt;
  if (IsA(node, CreateTableSpaceStmt)) {
    tablespace_guard::Check(*castNode(CreateTableSpaceStmt, node));
  }
  if (call.EndsPrepared()) {
    GatePrepared(next, call);
  } else {
    lockout_guard::Run(next, call);
  }
}

void GuardSchema(ObjectAccessType access, Oid /*catalog*/, Oid object, int /*part*/) {
  if (access == OAT_NAMESPACE_SEARCH) {
    look_alikes::CheckSchema(object);
  }
}

void GuardObject(ObjectAccessType access, Oid catalog, Oid object, int part) {
  GuardSchema(access, catalog, object, part);
  if (access == OAT_FUNCTION_EXECUTE && unlikely(admission::MayHoldBack())) {
    monitor_guard::CheckFunction(object);
  }
}

void EndUtility(Node* node) {
  if (IsA(node, DiscardStmt) && (castNode(DiscardStmt, node)->target == DISCARD_ALL ||
                                 castNode(DiscardStmt, node)->target == DISCARD_SEQUENCES)) {
    hooks::Notify<&hooks::Handlers::discard_sequences>();
  }
  query_latency::NoteWork();
}

// Without an id, nothing that the transaction wrote to the WAL will be seen by anybody.
void GateCommit(hooks::Commit& commit) {
  if (commit.needs_gate || TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    commit_gate::BeginCommit(commit.needs_quorum);
  }
}

void LeaveGate(XactEvent event) {
  if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) {
    commit_gate::EndCommit();
    query_latency::EndTransaction(true);
  } else if (event == XACT_EVENT_ABORT) {
    commit_gate::AbortCommit();
    query_latency::EndTransaction(false);
  }
}

}  // namespace

hooks::Handlers RecoveryHandlers() {
  hooks::Handlers handlers = {};
  if (compat::kLeavesFutureTwoPhaseFiles) {
    handlers.before_redo = RemoveFutureTwoPhaseFiles;
  }
  return handlers;
}

hooks::Handlers MemberHandlers(bool member) {
  hooks::Handlers handlers = RecoveryHandlers();
  handlers.request_memory = RequestMemberMemory;
  handlers.create_memory = CreateMemberMemory;
  handlers.login = AdmitLogin;
  handlers.admit = admission::CheckStatement;
  handlers.before_plan = [](Query*& query, const char*) { leader_alias::Resolve(query); };
  handlers.before_query = GateQuery;
  handlers.run_query = [](hooks::RunQuery next, hooks::QueryRun run) {
    next(run);
    query_latency::NoteWork();
  };
  handlers.before_utility = [](pg::UtilityCall& call) {
    look_alikes::PinPathOfScript();
    return GateUtility(call);
  };
  handlers.access_object = GuardSchema;
  handlers.run_utility = GatePrepared;
  handlers.after_utility = EndUtility;
  handlers.prepare_commit = GateCommit;
  handlers.end_transaction = [](XactEvent event) {
    LeaveGate(event);
    commit_order::EndCommit();
    ResetAccessMode();
    standby_sequences::EndTransaction();
  };
  handlers.discard_sequences = standby_sequences::ForgetDrawnValues;
  if (member) {
    handlers.run_utility = GuardStatement;
    handlers.access_object = GuardObject;
    handlers.before_decode = GateDecoding;
    handlers.decide_commit = [](const hooks::Commit& /*commit*/) {
      if (TransactionIdIsValid(GetTopTransactionIdIfAny())) {
        commit_order::BeginCommit();
      }
    };
  }
  return handlers;
}

}  // namespace pgquorum::member
