// Lets a transaction on a standby instance ask to be read-write. PostgreSQL's own flag stays on;
// what the user asked for is kept beside it, however the setting is changed.
#include "extension/fusion/standby/standby_writes.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/parallel.h"
#include "utils/guc.h"
}

#include "extension/fusion/statements/access_mode.h"
#include "pgcommon/compat.h"

namespace pgquorum::hooks {
namespace {

GucBoolCheckHook g_check_read_only = nullptr;

bool CheckReadOnly(bool* read_only, void** extra, GucSource source) {
  if (source == PGC_S_SESSION && !InitializingParallelWorker && fusion::server::WritesOnStandby()) {
    if (!fusion::server::NoteAccessMode(*read_only)) {
      return false;
    }
    *read_only = true;
  }
  return g_check_read_only(read_only, extra, source);
}

}  // namespace

void InstallAccessMode() {
  auto* setting = reinterpret_cast<config_bool*>(
      const_cast<config_generic*>(compat::FindSetting("transaction_read_only")));
  g_check_read_only = setting->check_hook;
  setting->check_hook = CheckReadOnly;
}

}  // namespace pgquorum::hooks
