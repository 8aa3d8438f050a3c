#include "extension/member/access_mode.h"

#include "extension/hooks/events.h"

extern "C" {
#include "access/parallel.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
}

#include <optional>

#include "pgcommon/compat.h"

namespace pgquorum::member {
namespace {

GucBoolCheckHook g_check_read_only = nullptr;
std::optional<bool> g_asked_read_only;  // by BEGIN or SET

bool CheckReadOnly(bool* read_only, void** extra, GucSource source) {
  if (source == PGC_S_SESSION && !InitializingParallelWorker &&
      hooks::Any<&hooks::Handlers::writes_on_standby>()) {
    if (!*read_only && !UserMayWrite() && (IsSubTransaction() || FirstSnapshotSet)) {
      GUC_check_errcode(ERRCODE_ACTIVE_SQL_TRANSACTION);
      GUC_check_errmsg("transaction read-write mode must be set before any query");
      return false;
    }
    g_asked_read_only = *read_only;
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

bool UserMayWrite() {
  return !g_asked_read_only.value_or(DefaultXactReadOnly);
}

void ResetAccessMode() {
  g_asked_read_only.reset();
}

}  // namespace pgquorum::member
