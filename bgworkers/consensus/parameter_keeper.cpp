#include "bgworkers/consensus/parameter_keeper.h"

#include <algorithm>
#include <utility>

#include "base/quoting.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"
#include "cluster/policy/parameter_policy.h"
#include "pgcommon/compat.h"
#include "pgcommon/standby_limits.h"
#include "cluster/upgrade/inheritance.h"

extern "C" {
#include "utils/timestamp.h"
}

namespace pgquorum::consensus {
namespace {

using failover::ClusterState;
using failover::ParameterState;
using failover::TimeNs;
using parameters::kLimits;
using parameters::Limits;

// Standbys that need higher limits restart this far apart, so that commits keep their quorum.
constexpr TimeNs kRestartSpacing = 3000 * failover::kMs;
// How long a node that started with lowered limits may take to become the primary.
constexpr int64_t kLoweringTimeoutS = 120;
constexpr TimeNs kEndTrialRetry = 1000 * failover::kMs;
// Reports are sent with every heartbeat.
constexpr std::size_t kMaxReportedBytes = 256;

void LogFailure(const Status& status) {
  if (!status.ok()) {
    ereport(LOG, (errmsg("pgquorum: parameters: %s", status.message().c_str())));
  }
}

std::string Shortened(std::string text) {
  std::size_t length = std::min(text.size(), kMaxReportedBytes);
  while (length > 0 && length < text.size() &&
         (static_cast<unsigned char>(text[length]) & 0xC0U) == 0x80U) {
    --length;  // not within a UTF-8 character
  }
  text.resize(length);
  return text;
}

// Nodes differ in their locales, libraries and resource limits, and an invalid line would keep this
// one from starting.
Status Validate(const std::string& name, const std::string& value) {
  return Guarded("not applied", [&] {
    (void)set_config_option(name.c_str(), value.c_str(), PGC_POSTMASTER, PGC_S_FILE, GUC_ACTION_SET,
                            /*changeVal=*/false, ERROR, false);
  });
}

// PostgreSQL flags a pending restart only at a reload, by the same call. Here it changes no value.
void NoteUnreadLine(const config_generic& setting, const ConfigLine* line) {
  if (line != nullptr && setting.context == PGC_POSTMASTER) {
    static_cast<void>(Guarded("not applied", [&] {
      (void)set_config_option(setting.name, line->value.c_str(), PGC_SIGHUP, PGC_S_FILE,
                              GUC_ACTION_SET, /*changeVal=*/false, DEBUG5, false);
    }));
  }
}

bool AwaitsRestart(const config_generic& setting, const ConfigLine* line,
                   const ConfigFiles& files) {
  if (line != nullptr) {
    return (setting.status & GUC_PENDING_RESTART) != 0;
  }
  // The server leaves its flag set when a line goes before it came into force.
  return setting.source == PGC_S_FILE && setting.context == PGC_POSTMASTER &&
         (files.error.empty() || (setting.status & GUC_PENDING_RESTART) != 0);
}

ParameterState StateOf(const std::string& name, const config_generic& setting,
                       const ConfigLine* line) {
  ParameterState state;
  state.name = name;
  state.configured = line == nullptr ? "" : Shortened(line->value);
  // A running process keeps such a value; new sessions get the configured one.
  const bool per_session = setting.context == PGC_BACKEND || setting.context == PGC_SU_BACKEND;
  state.setting =
      per_session && line != nullptr ? state.configured : Shortened(SettingInForce(setting.name));
  return state;
}

// The server does not notice that a limit which the start has raised could be lower.
void JudgeLimit(std::size_t index, const config_generic& setting, const ConfigLine* line,
                ParameterState& state) {
  const Limits in_force = pg::LimitsInForce();
  Limits configured = in_force;
  if (setting.source != PGC_S_ARGV) {
    configured[index] = reinterpret_cast<const config_int&>(setting).boot_val;
    if (line != nullptr && !parse_int(line->value.c_str(), &configured[index], 0, nullptr)) {
      configured[index] = in_force[index];
    }
  }
  const int32_t attainable = parameters::Attainable(configured, in_force)[index];
  state.configured = std::to_string(attainable);
  state.pending_restart = attainable != in_force[index];
}

std::optional<Limits> LimitsOfPrimary(const ClusterState& cluster,
                                      const failover::PeerViews& peers) {
  const auto peer = peers.find(cluster.appointment().node);
  if (peer == peers.end() || !peer->second.report) {
    return std::nullopt;
  }
  const failover::NodeReport& report = *peer->second.report;
  if (report.boot != cluster.appointment().boot || report.pg != failover::PgState::kPrimary ||
      report.parameters.limits.size() < kLimits.size()) {
    return std::nullopt;
  }
  Limits limits = {};
  std::copy_n(report.parameters.limits.begin(), limits.size(), limits.begin());
  return limits;
}

}  // namespace

ParameterKeeper::ParameterKeeper(std::string data_directory, std::string state_directory,
                                 failover::NodeId self)
    : data_directory_(std::move(data_directory)),
      state_directory_(std::move(state_directory)),
      self_(self) {
  const Limits limits = pg::LimitsInForce();
  report_.limits.assign(limits.begin(), limits.end());
}

void ParameterKeeper::Apply(const ClusterState& cluster, failover::BootId boot) {
  if (cluster.applied_index() == seen_index_) {
    return;
  }
  seen_index_ = cluster.applied_index();
  // The records arrive one by one, and the file of a restored directory has them all.
  if (!written_ && !upgrade::HasInheritedCommonPart(cluster) &&
      identity::FileExists(StateFile(upgrade::kInheritedFile))) {
    return;
  }
  const failover::RecordStore::Space& records =
      cluster.records().InSpace(parameters::kParameterSpace);
  Status status = written_ == records ? Status::Ok() : WriteParameters(records);
  const failover::Record* lowering =
      cluster.records().Find(parameters::kLoweringSpace, parameters::kLoweringKey);
  if (status.ok() && lowering != nullptr && lowering->value == std::to_string(boot.value())) {
    status = identity::WriteFileDurably(StateFile(parameters::kLowerLimitsFile), "");
  }
  LogFailure(status);
  if (status.ok()) {
    written_index_ = seen_index_;
    report_.applied_index = stale_reload_ ? report_.applied_index : written_index_;
  }
}

Status ParameterKeeper::WriteParameters(const failover::RecordStore::Space& records) {
  std::string text;
  rejected_.clear();
  for (const auto& [name, record] : records) {
    const std::string value = record.value.substr(strlen(parameters::kValuePrefix));
    if (const Status valid = Validate(name, value); valid.ok()) {
      text += name + " = " + QuoteSetting(value) + "\n";
    } else {
      rejected_[name] = Shortened(valid.message());
      LogFailure(valid);
    }
  }
  if (!text.empty()) {
    text.insert(0, "# Written by pgquorum from system.set_parameter(). Do not edit.\n");
  }
  const std::string path = data_directory_ + "/" + parameters::kParameterFile;
  const Result<std::optional<std::string>> old = identity::ReadFileIfThere(path);
  Status status = Status::Ok();
  if (!old.ok() || old.value().value_or("") != text) {
    status = identity::WriteFileDurably(path, text);
  }
  // Also for an unchanged file: the report must name the same parameters as the records.
  if (status.ok() && (written_ || !records.empty() || !old.ok() || old.value())) {
    stale_reload_ = PgReloadTime;
    status = ReloadConfiguration();
  }
  if (status.ok()) {
    written_ = records;
  }
  return status;
}

bool ParameterKeeper::Reloaded() const {
  return stale_reload_ && *stale_reload_ != PgReloadTime;
}

std::string ParameterKeeper::Problem(const std::string& name, const ConfigFiles& files) const {
  if (!written_ || !written_->contains(name)) {
    return "";
  }
  if (const auto rejected = rejected_.find(name); rejected != rejected_.end()) {
    return rejected->second;
  }
  if (!files.error.empty()) {
    return Shortened("not applied: " + files.error);
  }
  const ConfigLine* line = files.Find(name);
  return line != nullptr && line->file != parameters::kParameterFile
             ? Shortened("overridden by " + line->file)
             : "";
}

void ParameterKeeper::Refresh(const ConfigFiles& files) {
  seen_index_ = written_index_;  // a write that failed is tried again
  report_.states.clear();
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    const config_generic& setting = *settings[i];
    const std::string name = LowerCase(setting.name);
    const auto* limit =
        std::find_if(kLimits.begin(), kLimits.end(),
                     [&name](const parameters::Limit& l) { return name == l.name; });
    const bool of_cluster = written_ && written_->contains(name);
    const ConfigLine* line = files.Find(name);
    NoteUnreadLine(setting, line);
    const bool pending = AwaitsRestart(setting, line, files);
    if (!of_cluster && limit == kLimits.end() && !pending) {
      continue;
    }
    ParameterState state = StateOf(name, setting, line);
    state.pending_restart = pending;
    if (limit != kLimits.end()) {
      JudgeLimit(static_cast<std::size_t>(limit - kLimits.begin()), setting, line, state);
    }
    state.problem = of_cluster && setting.source == PGC_S_ARGV
                        ? "overridden by the server's command line"
                        : Problem(name, files);
    report_.states.push_back(std::move(state));
  }
  CheckStart(files);
  // With an error in the files no reload will succeed; Problem() tells.
  if ((Reloaded() || !files.error.empty()) && !start_check_.running()) {
    stale_reload_.reset();
    report_.applied_index = written_index_;
  }
}

void ParameterKeeper::CheckStart(const ConfigFiles& files) {
  if (!PendingRestart()) {
    start_check_.Forget();
    return;
  }
  start_check_.Follow(files);
  const std::string problem =
      start_check_.running() ? parameters::kStartUnchecked : start_check_.problem();
  for (ParameterState& state : report_.states) {
    if (state.pending_restart && !problem.empty()) {
      state.problem = Shortened(problem);
    }
  }
}

bool ParameterKeeper::PendingRestart() const {
  return std::any_of(report_.states.begin(), report_.states.end(),
                     [](const ParameterState& state) { return state.pending_restart; });
}

// extension/settings/parameter_boot.cpp has begun it.
void ParameterKeeper::EndTrial(TimeNs now) {
  if (now < end_trial_at_) {
    return;
  }
  const std::string trial = StateFile(parameters::kTrialFile);
  Status status = Status::Ok();
  if (identity::FileExists(trial)) {
    status = identity::CopyFileDurably(trial, StateFile(parameters::kLastGoodFile));
    status = status.ok() ? identity::RemoveFileDurably(trial) : status;
  }
  LogFailure(status);
  end_trial_at_ = status.ok() ? failover::kNever : now + kEndTrialRetry;
}

void ParameterKeeper::RecordPrimaryLimits(const Limits& limits, Timeline timeline,
                                          const PostgresFacts& pg) {
  using parameters::PrimaryLimits;
  const std::string path = StateFile(parameters::kPrimaryLimitsFile);
  const Result<PrimaryLimits> loaded = identity::Load<PrimaryLimits>(path);
  const PrimaryLimits before = loaded.ok() ? loaded.value() : PrimaryLimits();
  const PrimaryLimits after =
      before.After(limits, timeline.value(), pg.control.checkpoint_timeline.value());
  const Status saved = after == before ? Status::Ok() : identity::Save(path, after);
  LogFailure(saved);
  if (saved.ok()) {
    recorded_ = limits;
  }
}

bool ParameterKeeper::FollowPrimary(const ClusterState& cluster, const failover::PeerViews& peers,
                                    const PostgresFacts& pg, TimeNs now) {
  const std::optional<Limits> primary = LimitsOfPrimary(cluster, peers);
  if (primary && primary != recorded_) {
    RecordPrimaryLimits(*primary, cluster.appointment().timeline, pg);
  }
  const Limits own = pg::LimitsInForce();
  const bool too_low = parameters::AnyBelow(own, pg.control.limits) ||
                       (primary && primary == recorded_ && parameters::AnyBelow(own, *primary) &&
                        pg.uptime_s >= kLoweringTimeoutS);
  // A recruit restarts by itself when it needs to (SettleReplay).
  if (!too_low || !pg.in_recovery || cluster.recruiting()) {
    too_low_since_ = 0;
    return false;
  }
  if (!cluster.appointment().settled) {
    return cluster.appointment().node != self_;  // paused, it cannot reach the new timeline
  }
  too_low_since_ = too_low_since_ == 0 ? now : too_low_since_;
  const auto ahead =
      std::count_if(cluster.members().begin(), cluster.members().end(), [&](const auto& member) {
        return member.first < self_ && member.second.data() &&
               member.first != cluster.appointment().node;
      });
  return cluster.PendingRequest() == nullptr && now - too_low_since_ >= ahead * kRestartSpacing;
}

}  // namespace pgquorum::consensus
