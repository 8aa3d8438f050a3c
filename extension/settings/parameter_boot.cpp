#include "extension/settings/parameter_boot.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/pidfile.h"
}

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <string>

#include "base/storage/files.h"
#include "cluster/identity/member.h"
#include "cluster/policy/parameter_policy.h"
#include "extension/boot/reexec.h"
#include "pgcommon/guc.h"
#include "pgcommon/standby_limits.h"

// An error here ends the postmaster, so no C++ object leaks.
namespace pgquorum::settings {
namespace {

using parameters::kLimits;
using parameters::Limits;
using parameters::PrimaryLimits;

// Leaked: used while the process exits.
const std::string* g_state_directory = nullptr;

std::string StateFile(const char* name) {
  return *g_state_directory + "/" + name;
}

std::string DataFile(const char* name) {
  return std::string(DataDir) + "/" + name;
}

std::string TextOf(const std::string& path) {
  const Result<std::string> text = identity::ReadFile(path);
  return text.ok() ? text.value() : "";
}

bool Succeeded(const Status& status) {
  if (!status.ok()) {
    ereport(WARNING, (errmsg("pgquorum: %s", status.message().c_str())));
  }
  return status.ok();
}

ControlFileData ReadControl() {
  bool crc_ok = false;
  ControlFileData* file = get_controlfile(DataDir, &crc_ok);
  if (!crc_ok) {
    ereport(FATAL, (errcode(ERRCODE_DATA_CORRUPTED), errmsg("incorrect checksum in control file")));
  }
  const ControlFileData control = *file;
  pfree(file);
  return control;
}

Limits RequiredLimits(const ControlFileData& control) {
  const Result<PrimaryLimits> primary =
      identity::Load<PrimaryLimits>(StateFile(parameters::kPrimaryLimitsFile));
  const Limits recorded =
      primary.ok() ? primary.value().Required(control.checkPointCopy.ThisTimeLineID) : Limits();
  return parameters::Highest(pg::LimitsOf(control), recorded);
}

void RaiseLimits(const Limits& required) {
  const Limits configured = pg::LimitsInForce();
  for (std::size_t i = 0; i < kLimits.size(); ++i) {
    if (configured[i] < required[i]) {
      ereport(LOG, (errmsg("pgquorum: starting with %s = %d instead of %d", kLimits[i].name,
                           required[i], configured[i]),
                    errdetail("A standby needs at least the primary's value."),
                    errhint("\"pgquorum cluster restart\" lowers it.")));
      SetConfigOption(kLimits[i].name, std::to_string(required[i]).c_str(), PGC_POSTMASTER,
                      PGC_S_OVERRIDE);
    }
  }
}

// Both grounds hold for one start only, so a start that fails is followed by one that does not
// lower.
bool MayLowerLimits(const ControlFileData& control, const Limits& wanted) {
  const std::string order = StateFile(parameters::kLowerLimitsFile);
  if (identity::FileExists(order)) {
    return Succeeded(identity::RemoveFileDurably(order));
  }
  // A primary that was shut down has no WAL to replay.
  return control.state == DB_SHUTDOWNED && parameters::AnyBelow(wanted, pg::LimitsOf(control));
}

// Makes PostgreSQL accept limits below the primary's. Should replay really need more, the startup
// process fails with an error, and RestartAfterFailure() starts again with `required`.
bool LowerLimits(ControlFileData& control, const Limits& wanted, const Limits& required) {
  if (!Succeeded(identity::Save(StateFile(parameters::kPrimaryLimitsFile),
                                PrimaryLimits{required, 0, required}))) {
    return false;
  }
  Limits limits = pg::LimitsOf(control);
  for (std::size_t i = 0; i < kLimits.size(); ++i) {
    if (wanted[i] < required[i]) {
      ereport(LOG, (errmsg("pgquorum: lowering %s from %d to %d", kLimits[i].name, required[i],
                           wanted[i])));
      // Not equal: a promotion tells the standbys of its limits only if the control file differs.
      limits[i] = std::min(limits[i], wanted[i] - 1);
    }
  }
  pg::SetLimits(control, limits);
  update_controlfile(DataDir, &control, true);
  LocalProcessControlFile(true);
  return true;
}

void ChooseLimits() {
  ControlFileData control = ReadControl();
  const Limits required = RequiredLimits(control);
  const Limits wanted = parameters::Attainable(pg::LimitsInForce(), required);
  const bool lowered = MayLowerLimits(control, wanted) && parameters::AnyBelow(wanted, required) &&
                       LowerLimits(control, wanted, required);
  RaiseLimits(lowered ? wanted : required);
}

// The consensus worker ends the trial once the server is up.
void BeginTrial() {
  const std::string text = TextOf(DataFile(parameters::kParameterFile));
  const std::string trial = StateFile(parameters::kTrialFile);
  if (text != TextOf(StateFile(parameters::kLastGoodFile))) {
    Succeeded(identity::WriteFileDurably(trial, text));
  } else if (identity::FileExists(trial)) {
    Succeeded(identity::RemoveFileDurably(trial));
  }
}

// A server that is down cannot learn that a value was corrected.
bool UndoTrial() {
  const std::string trial = StateFile(parameters::kTrialFile);
  return identity::FileExists(trial) &&
         Succeeded(identity::WriteFileDurably(DataFile(parameters::kParameterFile),
                                              TextOf(StateFile(parameters::kLastGoodFile)))) &&
         Succeeded(identity::RemoveFileDurably(trial));
}

// After an early failure the postmaster exits without waiting for its children, and the next one
// refuses to start while they are attached to shared memory.
void EndChildren() {
  constexpr int kAttempts = 20;
  constexpr timespec kInterval = {0, 100'000'000};
  close(postmaster_alive_fds[POSTMASTER_FD_OWN]);
  sigset_t child;
  sigemptyset(&child);
  sigaddset(&child, SIGCHLD);
  sigprocmask(SIG_BLOCK, &child, nullptr);
  for (int attempt = 0; attempt < kAttempts;) {
    const pid_t ended = waitpid(-1, nullptr, WNOHANG);
    if (ended < 0) {
      return;
    }
    if (ended == 0 && sigtimedwait(&child, nullptr, &kInterval) < 0) {
      ++attempt;
    }
  }
}

// Each cause is gone after the restart, so this cannot loop.
void RestartAfterFailure(int code, Datum) {
  if (code == 0 || getpid() != PostmasterPid ||
      TextOf(DataFile("postmaster.pid")).find(std::string("\n") + PM_STATUS_STOPPING) !=
          std::string::npos) {
    return;
  }
  const bool too_low = parameters::AnyBelow(pg::LimitsInForce(), RequiredLimits(ReadControl()));
  if (!too_low && !identity::FileExists(StateFile(parameters::kTrialFile))) {
    return;
  }
  EndChildren();
  if (too_low || UndoTrial()) {
    ereport(LOG, (errmsg("pgquorum: starting again with %s",
                         too_low ? "the primary's limits"
                                 : "the cluster parameters of the last successful start")));
    const std::string error = boot::Reexec();
    ereport(LOG, (errmsg("pgquorum: could not restart in place: %s", error.c_str())));
  }
}

}  // namespace

void PrepareParameters() {
  const boot::Membership membership = boot::FindMembership(
      DataDir, guc::state_directory == nullptr ? "" : guc::state_directory, GetSystemIdentifier());
  if (membership.kind == boot::Membership::Kind::kStandalone) {
    return;
  }
  if (membership.kind == boot::Membership::Kind::kClosed || membership.identity.witness) {
    RaiseLimits(pg::LimitsOf(ReadControl()));
    return;
  }
  g_state_directory = new std::string(membership.marker.state_directory);
  ChooseLimits();
  BeginTrial();
  on_proc_exit(RestartAfterFailure, 0);
}

}  // namespace pgquorum::settings
