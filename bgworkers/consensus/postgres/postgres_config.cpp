#include "bgworkers/consensus/postgres/postgres_config.h"

#include <signal.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "base/quoting.h"
#include "base/storage/files.h"
#include "base/storage/replace_file.h"
#include "sqlstates.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::consensus {

namespace {

constexpr char kFileName[] = "pgquorum.conf";

static_assert(kMaxConninfoLength == MAXCONNINFO - 1);

}  // namespace

SettingsFile::SettingsFile(std::string data_directory)
    : data_directory_(std::move(data_directory)) {}

Status SettingsFile::Apply(const PostgresSettings& settings) {
  if (valid_ && settings == written_) {
    return Status::Ok();
  }
  if (settings.primary_conninfo.size() > kMaxConninfoLength) {
    return Status::Error(sqlstate::kInvalidParameterValue,
                         "the connection string of the upstream is too long")
        .WithDetail("It has " + std::to_string(settings.primary_conninfo.size()) +
                    " bytes; the server uses at most " + std::to_string(kMaxConninfoLength) + ".")
        .WithHint("Use a state directory with a shorter path.");
  }
  const bool must_last = !valid_ || settings.apply_delay_ms != written_.apply_delay_ms;
  // If this fails half way the content on disk is unknown: the next call writes again.
  valid_ = false;
  const auto fill = [&settings, must_last](File& file) {
    const Status written = file.Write(0, FormatSettings(settings));
    return written.ok() && !must_last ? file.Sync() : written;
  };
  Status status = ReplaceFileWith(data_directory_ + "/" + kFileName, fill, {.durable = must_last});
  if (status.ok()) {
    status = ReloadConfiguration();
  }
  if (status.ok()) {
    written_ = settings;
    valid_ = true;
    in_force_as_of_ = 0;
  }
  return status;
}

Status SettingsFile::CheckInForce() const {
  if (!valid_) {
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState, "nothing was written yet");
  }
  if (in_force_as_of_ != 0 && in_force_as_of_ == PgReloadTime) {
    return Status::Ok();
  }
  const auto check = [](const char* name, const std::string& expected) {
    const std::string actual = SettingInForce(name);
    if (actual == expected) {
      return Status::Ok();
    }
    // primary_conninfo holds no secret: certificates are named by path.
    return Status::Error(sqlstate::kObjectNotInPrerequisiteState,
                         std::string("setting \"") + name + "\" is not in force")
        .WithDetail("It is " + QuoteSetting(actual) + " instead of " + QuoteSetting(expected) + ".")
        .WithHint("Check pg_file_settings for an error, and the server's command line.");
  };
  Status status = check("primary_conninfo", written_.primary_conninfo);
  if (status.ok()) {
    status = check("primary_slot_name", written_.primary_slot_name);
  }
  if (status.ok()) {
    status = check("synchronous_standby_names", written_.synchronous_standby_names);
  }
  if (status.ok()) {
    status = check("pgquorum.sync_generation", std::to_string(written_.sync_generation));
  }
  if (status.ok() && (written_.lift_replay_delay || written_.apply_delay_ms != 0)) {
    status = check("recovery_min_apply_delay", std::to_string(written_.apply_delay_ms));
  }
  if (status.ok()) {
    status = check("restore_command", written_.restore_command);
  }
  in_force_as_of_ = status.ok() ? PgReloadTime : 0;
  return status;
}

Status ReloadConfiguration() {
  if (kill(PostmasterPid, SIGHUP) != 0) {
    return Status::Error(sqlstate::kInternalError,
                         "could not signal the postmaster: " + identity::ErrnoText(errno));
  }
  return Status::Ok();
}

std::string SettingInForce(const char* name) {
  const char* value = GetConfigOption(name, true, false);
  return value == nullptr ? "" : value;
}

bool IsUnset(const char* name) {
  const config_generic* setting = compat::FindSetting(name);
  return setting != nullptr && setting->source == PGC_S_DEFAULT;
}

}  // namespace pgquorum::consensus
