#include "extension/boot/boot.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/pidfile.h"
#include "utils/timestamp.h"
}

#include <unistd.h>

#include <string>

#include "pgcommon/guc.h"
#include "extension/boot/archive_module.h"
#include "extension/boot/last_life.h"
#include "cluster/identity/member.h"
#include "extension/boot/member_defaults.h"
#include "extension/boot/reexec.h"
#include "extension/boot/repair.h"
#include "extension/boot/service_manager.h"
#include "extension/boot/stop_callback.h"
#include "extension/boot/stop_request.h"
#include "extension/member/list_guard.h"
#include "extension/settings/setting_overrides.h"
#include "cluster/identity/copy_check.h"
#include "base/storage/errors.h"
#include "base/storage/files.h"
#include "cluster/identity/mark.h"
#include "cluster/identity/start_guard.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/raise.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

namespace pgquorum::boot {

namespace {

constexpr uint32_t kMaxSecondsBetweenWrites = 5;

// Lives as long as the postmaster; read again at each crash restart.
Membership* g_membership = nullptr;
shared::IntentOutcome g_outcome = shared::IntentOutcome::kNone;
uint32_t g_attempts = 0;
uint64_t g_boots = 0;

// Raises at the postmaster's start, where an error ends the process: nothing leaks.
void Report(int level, const Status& status) {
  pg::ErrorText text = {};
  pg::FillErrorText(text, status);
  pg::Report(level, text);
}

void LogLine(const char* line) {
  ereport(LOG, (errmsg_internal("pgquorum: %s", line)));
}

std::string Directory(const char* path) {
  std::string text = path;
  return text.substr(0, text.rfind('/'));
}

// Waits before the next attempt; false when a shutdown was asked for. The signals are blocked
// during the start of the postmaster; the one that is taken here has done its work when the caller
// ends.
bool Pause(uint32_t attempts) {
  const sigset_t shutdown = ShutdownSignals();
  timespec timeout = {static_cast<time_t>(Min(attempts, 30U)), 0};
  return sigtimedwait(&shutdown, nullptr, &timeout) < 0;
}

// A node that is closed stays so until its next start, and a full disk may have room in a moment.
template <typename Write>
Status WriteWhenThereIsRoom(Write write) {
  for (uint32_t attempt = 1;; ++attempt) {
    Status status = write();
    if (status.sqlstate() != kErrDiskFull) {
      return status;
    }
    Report(WARNING, std::move(status).WithHint("The server starts as soon as the disk has room."));
    if (!Pause(Min(attempt, kMaxSecondsBetweenWrites))) {
      ereport(LOG, (errmsg("pgquorum: shutdown requested while the disk is full")));
      proc_exit(0);
    }
  }
}

[[noreturn]] void StartAgain() {
  std::string error = Reexec();
  ereport(FATAL, (errmsg("could not execute the server again: %s", error.c_str())));
  pg_unreachable();
}

[[noreturn]] void GiveUp(const Repair& repair) {
  Report(FATAL, Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                              "the data directory is unfinished and must not be opened")
                    .WithDetail("The last repair attempt failed: " + repair.error)
                    .WithHint("The next start tries again. If the source named in the state "
                              "directory's file \"intent\" is gone for good, or that file is "
                              "damaged or missing, join the node anew."));
  pg_unreachable();
}

// Carries out the intent, if there is one. Returns only when the directory may be opened as it is.
void CarryOutIntent(const std::string& state_directory) {
  RepairPaths paths{DataDir,
                    state_directory,
                    Directory(my_exec_path),
                    ConfigFileName,
                    static_cast<uint32_t>(wal_segment_size),
                    SkipCrashRecovery,
                    KeepChecksumsOff};
  for (uint32_t attempt = 1;; ++attempt) {
    Repair repair = AttemptRepair(paths, LogLine);
    switch (repair.result) {
      case RepairResult::kNothing:
        return;
      case RepairResult::kDone:
        LogLine("the data directory was rebuilt from the primary; restarting");
        StartAgain();
      case RepairResult::kUntouched:
        Report(WARNING, Status::Error(sqlstate::kIoError, "could not repair the data directory")
                            .WithDetail(repair.error));
        g_outcome = shared::IntentOutcome::kFailed;
        g_attempts = repair.intent.attempts;
        return;
      case RepairResult::kStopped:
        ereport(LOG, (errmsg("pgquorum: shutdown requested during the repair of the data "
                             "directory")));
        proc_exit(0);
      case RepairResult::kUnfinished:
        Report(WARNING, Status::Error(sqlstate::kIoError, "could not repair the data directory")
                            .WithDetail(repair.error));
        // Nobody may be there to start a server that gives up. Only a damaged intent, which names
        // no source, is hopeless.
        if (repair.intent.source_conninfo.empty() || !Pause(attempt)) {
          GiveUp(repair);
        }
    }
  }
}

// What the last repair was. It is told once, at the first start on its result; the note stays until
// recovery has consumed the backup_label that the repair left, for without it such a directory
// looks like one that somebody restored. Intent::touched means "not told yet" here.
void ReadRepairNote(const std::string& state_directory) {
  std::string file = state_directory + "/" + identity::kRepairedFile;
  Result<identity::Intent> loaded = identity::Load<identity::Intent>(file);
  if (!loaded.ok()) {
    return;
  }
  identity::Intent note = loaded.value();
  bool label = identity::FileExists(std::string(DataDir) + "/backup_label");
  if (note.touched || label) {
    g_outcome = note.kind == identity::Intent::Kind::kRewind ? shared::IntentOutcome::kRewound
                                                             : shared::IntentOutcome::kRecloned;
  }
  note.touched = false;
  Status status = label ? identity::Save(file, note) : identity::RemoveFileDurably(file);
  if (!status.ok()) {
    Report(WARNING, status);
  }
}

bool Repaired() {
  return g_outcome == shared::IntentOutcome::kRewound ||
         g_outcome == shared::IntentOutcome::kRecloned;
}

// Is this the directory that the node left, or one that somebody put in its place?
Status JudgeDirectory(const std::string& state_directory) {
  bool label = identity::FileExists(std::string(DataDir) + "/backup_label");
  Result<identity::Mark> mark =
      identity::CountStart(DataDir, state_directory, label && !Repaired());
  if (!mark.ok()) {
    return mark.status();
  }
  if (!mark.value().restored.empty()) {
    ereport(LOG, (errmsg("pgquorum: this data directory is not accepted for quorum: %s",
                         mark.value().restored.c_str())));
  }
  return Status::Ok();
}

// At a crash restart too: the worker may have accepted the directory meanwhile.
bool MarkedAsRestored(const std::string& state_directory) {
  Result<identity::Mark> mark =
      identity::Load<identity::Mark>(state_directory + "/" + identity::kMarkFile);
  return !mark.ok() || !mark.value().restored.empty();
}

// Recovery begins as a standby's, and finds all the WAL that this node has.
Status PrepareRecovery() {
  Status status = RemoveHistoryPlaceholders(DataDir).status();
  const bool holds_data =
      g_membership->kind == Membership::Kind::kMember && !g_membership->identity.witness;
  if (status.ok() && holds_data) {
    const bool repair_failed = g_boots == 0 && g_outcome == shared::IntentOutcome::kFailed;
    status = AccountForLastLife(g_membership->marker.state_directory, repair_failed);
  }
  if (status.ok()) {
    status = WriteStandbySignal(DataDir);
  }
  return status.ok() ? identity::SyncDirectory(DataDir) : status;
}

// The server has accepted these files, but the libraries that were loaded since have defined their
// parameters. A wrong name or value among those costs only a warning at a start, and is an error
// now. PostgreSQL raises it after it has applied all other lines, and noted the time.
void ReadConfigurationAgain() {
  const TimestampTz loaded = PgReloadTime;
  const Status read = pg::Try([] { ProcessConfigFile(PGC_POSTMASTER); });
  if (!read.ok() && PgReloadTime == loaded) {
    Report(FATAL, read);
  }
}

// The configuration of a start. Follows nobody, whatever the last life of this node was told.
Status ApplyBootConfiguration() {
  Status status = identity::WriteFileDurably(std::string(DataDir) + "/" + identity::kNodeConfigFile,
                                             BootConfiguration(DataDir));
  // It is included, and every process would log its absence at every reload.
  const std::string parameters = std::string(DataDir) + "/pgquorum.parameters.conf";
  if (status.ok() && !identity::FileExists(parameters)) {
    status = identity::WriteFileDurably(parameters, "");
  }
  if (status.ok() && g_membership->kind == Membership::Kind::kMember) {
    status = InstallMemberDefaults(g_membership->identity, g_membership->marker.state_directory);
  }
  if (!status.ok()) {
    return status;
  }
  const int port_before = PostPortNumber;
  ReadConfigurationAgain();
  if (PostPortNumber != port_before) {
    AddToDataDirLockFile(LOCK_FILE_LINE_PORT, std::to_string(PostPortNumber).c_str());
  }
  if (guc::sync_generation != kBootSyncGeneration) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                         "the configuration does not include \"pgquorum.conf\" of the data "
                         "directory, or overrides it");
  }
  const char* conninfo = GetConfigOption("primary_conninfo", true, false);
  const char* names = GetConfigOption("synchronous_standby_names", true, false);
  if ((conninfo != nullptr && *conninfo != '\0') || (names != nullptr && *names != '\0')) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                         "primary_conninfo or synchronous_standby_names is set outside of "
                         "the configuration files, on the server's command line");
  }
  return Status::Ok();
}

// Against whatever the files say: nobody manages a closed node, so nothing else would stop it from
// streaming from a server that it does not belong to.
void FollowNobody() {
  for (const char* name : {"primary_conninfo", "primary_slot_name", "restore_command"}) {
    SetConfigOption(name, "", PGC_SIGHUP, PGC_S_OVERRIDE);
  }
}

void Close(const std::string& reason) {
  g_membership->kind = Membership::Kind::kClosed;
  g_membership->reason = reason;
}

// Nobody repairs a node that was shut out, and an unfinished directory is not opened.
void CloseShutOut(const std::string& state_directory, const std::string& why) {
  Result<identity::Intent> intent =
      identity::Load<identity::Intent>(state_directory + "/" + identity::kIntentFile);
  if (intent.ok() && intent.value().touched) {
    Report(FATAL, Status::Error(sqlstate::kForeignIdentity,
                                "the data directory is unfinished and must not be opened")
                      .WithDetail(why));
  }
  Close(why);
}

std::string DetachHint() {
  return "To use a copy of a member as an ordinary server, run \"pgquorum node detach --data " +
         std::string(DataDir) + "\".";
}

// Starting as a standby would replay past the target, and a member would then stream on.
void RefusePointInTimeRecovery() {
  bool wanted = g_membership->kind == Membership::Kind::kClosed;
  for (const char* name : {"recovery_target", "recovery_target_lsn", "recovery_target_name",
                           "recovery_target_time", "recovery_target_xid"}) {
    wanted = wanted || *GetConfigOption(name, false, false) != '\0';
  }
  if (wanted && identity::FileExists(RECOVERY_SIGNAL_FILE)) {
    Report(FATAL, Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                                "archive recovery is not possible on a cluster member")
                      .WithDetail("The data directory has both \"recovery.signal\" and "
                                  "\"pgquorum.member\".")
                      .WithHint(DetachHint()));
  }
}

void RefuseCopy(const std::string& state_directory) {
  if (std::optional<std::string> original = FindOriginal(state_directory, DataDir)) {
    Report(
        FATAL,
        Status::Error(sqlstate::kForeignIdentity, "this data directory is a copy of node \"" +
                                                      g_membership->identity.node_name + "\"")
            .WithDetail("The node's own data directory is \"" + *original + "\".")
            .WithHint(DetachHint() + " To make it replace the original instead, remove \"" +
                      state_directory + "/" + kDataDirectoryFile + "\" and rename the original."));
  }
}

void LogMembership() {
  if (g_membership->kind == Membership::Kind::kClosed) {
    Report(WARNING,
           Status::Error(sqlstate::kForeignIdentity,
                         "this node is closed: it runs as a standby for administrators only")
               .WithDetail(g_membership->reason)
               .WithHint("If a file is damaged or missing, follow docs/runbooks/damaged-file.md. " +
                         DetachHint()));
  } else if (g_membership->kind == Membership::Kind::kMember) {
    const identity::NodeIdentity& id = g_membership->identity;
    ereport(LOG,
            (errmsg("pgquorum: node \"%s\" of cluster \"%s\" starts as a %s", id.node_name.c_str(),
                    id.cluster_name.c_str(), id.witness ? "witness" : "standby")));
  }
}

// Crash recovery begins with an fsync of every file of the data directory: seconds of an outage
// after each kill of a backend. One syncfs for each file system does the same. A value in a
// configuration file wins over this default.
void RecoverQuickly() {
  SetConfigOption("recovery_init_sync_method", "syncfs", PGC_SIGHUP, PGC_S_DYNAMIC_DEFAULT);
}

// A postmaster that fails may leave children behind, which keep the lock until they end.
void UnlockAfterShutdown(int code, Datum /*argument*/) {
  if (code == 0) {
    UnlockStateDirectory();
  }
}

void PrepareMember() {
  const std::string& state = g_membership->marker.state_directory;
  std::string error;
  if (!LockStateDirectory(state, &error)) {
    Report(FATAL, Status::Error(sqlstate::kForeignIdentity, error).WithHint(DetachHint()));
  }
  on_proc_exit(UnlockAfterShutdown, 0);
  RefuseCopy(state);
  if (std::optional<std::string> why = WhyShutOut(state)) {
    CloseShutOut(state, *why);
    return;
  }
  ReadRepairNote(state);
  CarryOutIntent(state);
  Status status = WriteWhenThereIsRoom([&state] {
    Status written = SaveNodeFiles(DataDir, state);
    written = written.ok() ? RecordDataDirectory(state, DataDir) : written;
    return written.ok() ? JudgeDirectory(state) : written;
  });
  if (status.ok()) {
    status = identity::RemoveFileDurably(state + "/" + identity::kDemoteFile);
  }
  if (!status.ok()) {
    Close(status.message());
    return;
  }
  ArmStopCallback(state, g_membership->identity);
  ArmDemotion(state);
  RecoverQuickly();
}

uint64_t NewBootId() {
  uint64_t id = 0;
  while (id == 0) {
    if (!pg_strong_random(&id, sizeof(id))) {
      ereport(FATAL, (errmsg("could not generate a boot id")));
    }
  }
  return id;
}

void FillIdentity(shared::Boot& boot) {
  const identity::NodeIdentity& id = g_membership->identity;
  boot.cluster_id = id.cluster_id;
  boot.raft_node_id = id.raft_node_id;
  boot.cluster_name.Set(id.cluster_name);
  boot.node_name.Set(id.node_name);
  boot.listen_host.Set(id.listen.host);
  boot.listen_port = id.listen.port;
  boot.raft_host.Set(id.raft.host);
  boot.raft_port = id.raft.port;
  boot.witness = id.witness ? 1 : 0;
  boot.state_directory.Set(g_membership->marker.state_directory);
}

void FillBoot(shared::Boot& boot) {
  boot.boot_id = NewBootId();
  boot.boot_count = ++g_boots;
  boot.started_us = GetCurrentTimestamp();
  boot.started_ns = shmem::BootTimeNs();
  boot.postmaster_pid = static_cast<uint32_t>(getpid());
  if (g_boots > 1) {
    g_outcome = shared::IntentOutcome::kNone;  // told once; a crash restart repairs nothing
  }
  boot.intent_outcome = g_outcome;
  boot.intent_attempts = g_attempts;
  boot.system_identifier = GetSystemIdentifier();
  switch (g_membership->kind) {
    case Membership::Kind::kStandalone:
      boot.mode = shared::Mode::kStandalone;
      return;
    case Membership::Kind::kMember:
      boot.mode = shared::Mode::kMember;
      FillIdentity(boot);
      boot.restored = MarkedAsRestored(g_membership->marker.state_directory) ? 1 : 0;
      break;
    case Membership::Kind::kClosed:
      boot.mode = shared::Mode::kClosed;
      boot.closed_reason.Set(g_membership->reason);
      boot.node_name.Set(g_membership->identity.node_name);
      break;
  }
}

}  // namespace

bool PrepareStart() {
  const char* setting = guc::state_directory == nullptr ? "" : guc::state_directory;
  g_membership = new Membership(FindMembership(DataDir, setting, GetSystemIdentifier()));
  if (g_membership->kind == Membership::Kind::kStandalone) {
    return false;
  }
  RefusePointInTimeRecovery();
  if (g_membership->kind == Membership::Kind::kMember) {
    PrepareMember();
  }
  hooks::InstallListGuard();
  settings::InstallSettingOverrides();
  Status status = g_membership->kind == Membership::Kind::kMember
                      ? WriteWhenThereIsRoom(ApplyBootConfiguration)
                      : ApplyBootConfiguration();
  if (!status.ok() && g_membership->kind == Membership::Kind::kMember) {
    Close(status.message());
  }
  if (g_membership->kind == Membership::Kind::kClosed) {
    FollowNobody();
  }
  LogMembership();
  return g_membership->kind == Membership::Kind::kMember;
}

void InitializeSharedMemory() {
  const bool standalone = g_membership->kind == Membership::Kind::kStandalone;
  if (Status prepared = standalone ? Status::Ok() : PrepareRecovery(); !prepared.ok()) {
    Report(FATAL, prepared);
  }
  shared::Root* root = shmem::Create(compat::ProcessSlots());
  FillBoot(root->boot);
  if (!standalone) {
    SetDemotionBoot(root->boot.boot_id);
    EndServiceNotifications();
  }
  if (!standalone && !g_membership->identity.witness) {
    InstallArchiveModule();
    // A crash restart reads no configuration, and a postmaster that has ignored a reload still has
    // the upstream from before the node's pledge. The check hook puts in pgquorum.conf's value.
    SetConfigOption("primary_conninfo", "", PGC_SIGHUP, PGC_S_FILE);
  }
}

}  // namespace pgquorum::boot
