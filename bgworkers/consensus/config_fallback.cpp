#include "pgcommon/config_fallback.h"

#include <utility>

#include "base/storage/files.h"
#include "bgworkers/consensus/config_fallback.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"

namespace pgquorum::consensus {
namespace {

void LogIfFailed(const Status& status) {
  if (!status.ok()) {
    ereport(LOG, (errmsg("pgquorum: %s", status.message().c_str())));
  }
}

}  // namespace

void ConfigFallback::Note(const ConfigFiles& files) {
  error_ = files.error;
  // The parser gives up at a syntax error, so what came before it is only better than nothing.
  if (error_.empty() || sound_settings_.empty()) {
    sound_settings_ = files.own_settings;
  }
  if (error_.empty() && in_use_) {
    Remove();
    LogIfFailed(ReloadConfiguration());
  }
}

void ConfigFallback::UseIfBroken() {
  if (error_.empty() || in_use_) {
    return;
  }
  const std::string error = std::exchange(error_, "");  // not again before the next look
  const Status written = identity::WriteFileDurably(
      std::string("./") + pg::kFallbackConfigFile,
      "# Written by pgquorum while the configuration has an error. Do not edit.\n" +
          sound_settings_ + "include 'pgquorum.conf'\n");
  in_use_ = written.ok();
  LogIfFailed(in_use_ ? ReloadConfiguration() : written);
  if (in_use_) {
    ereport(WARNING, (errmsg("pgquorum: recovery uses the last valid configuration, because of: %s",
                             error.c_str())));
  }
}

void ConfigFallback::Remove() {
  in_use_ = unlink(pg::kFallbackConfigFile) != 0 && errno != ENOENT && in_use_;
}

void ReadConfiguration() {
  char* const regular = std::exchange(ConfigFileName, pg::ConfigFileToReload(ConfigFileName));
  LogIfFailed(Guarded("reading the configuration", [] { ProcessConfigFile(PGC_SIGHUP); }));
  ConfigFileName = regular;
}

}  // namespace pgquorum::consensus
