// The library's half of the start guard (cluster/identity/start_guard.h).
#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/guc.h"
}

#include <unistd.h>

#include "cluster/identity/start_guard.h"
#include "extension/member/start_guard.h"
#include "pgcommon/compat.h"

namespace pgquorum::member {

namespace {

GucStringCheckHook g_consistency_check = nullptr;

bool AcceptStartGuard(char** value, void** extra, GucSource source) {
  if (std::string_view(*value).starts_with(boot::kStartGuardPrefix)) {
    **value = '\0';
  }
  return g_consistency_check(value, extra, source);
}

void RestoreStandbySignal(int /*code*/, Datum /*argument*/) {
  if (Status written = boot::WriteStandbySignal(DataDir); !written.ok()) {
    write_stderr("pgquorum: %s\n", written.message().c_str());
  }
}

// pg_upgrade starts the old server once for --check and once more to upgrade, and refuses a server
// that was last stopped as a standby.
void LetPgUpgradeOpenStoppedPrimary() {
  bool crc_ok = false;
  ControlFileData* control = get_controlfile(DataDir, &crc_ok);
  const bool stopped_primary = control->state == DB_SHUTDOWNED;
  pfree(control);
  if (stopped_primary && boot::HasOwnStandbySignal(DataDir)) {
    on_proc_exit(RestoreStandbySignal, 0);
    unlink(boot::kStandbySignalFile);
  }
}

}  // namespace

void InstallStartGuard() {
  config_string* setting = compat::FindStringSetting(boot::kStartGuardSetting);
  g_consistency_check = setting->check_hook;
  setting->check_hook = AcceptStartGuard;
  if (IsBinaryUpgrade) {
    LetPgUpgradeOpenStoppedPrimary();
  }
}

}  // namespace pgquorum::member
