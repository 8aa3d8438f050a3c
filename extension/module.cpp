// Entry point of the preloaded library.
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"
#include "extension/settings/setting_names.h"
#include "pgcommon/pg.h"

extern "C" {
#include "libpq/pqsignal.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/guc.h"
#include "extension/boot/boot.h"
#include "extension/boot/reexec.h"
#include "extension/hooks/function_calls.h"
#include "extension/hooks/hooks.h"
#include "extension/settings/parameter_boot.h"
#include "extension/settings/raft_settings.h"
#include "extension/fusion/statements/slot_warning.h"
#include "extension/member/stream_compression.h"
#include "extension/resources.h"

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

// The program reads this from the file: a server of another version fails at the first symbol that
// it lacks, before it looks at the magic block (cli/setup/setup_checks.cpp).
[[gnu::used]] static constexpr char kBuiltFor[] = "pgquorum built for PostgreSQL " PG_MAJORVERSION;

PGQUORUM_EXPORT void _PG_init(void);
void _PG_init(void) {
  using namespace pgquorum;
  if (!process_shared_preload_libraries_in_progress) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("pgquorum must be loaded when the server starts"),
                    errhint("Add pgquorum to shared_preload_libraries and restart the server.")));
  }
  guc::Define();
  hooks::InstallStartGuard();
  hooks::InstallRedoStart();
  compat::DefaultOriginsToSlots();
  // Single-user mode (pg_rewind uses it), binary upgrade and `postgres -C` get the settings and
  // nothing else.
  if (!IsPostmasterEnvironment || IsBinaryUpgrade) {
    return;
  }
  boot::PrepareReexec();
  if (boot::OnlyPrintsASetting()) {
    return;
  }
  hooks::CheckRaftSettings();
  // A repair looks for pending requests to stop; only PostgreSQL 15 has them blocked here.
  sigset_t signals_before;
  sigprocmask(SIG_BLOCK, &BlockSig, &signals_before);
  bool member = boot::PrepareStart();
  sigprocmask(SIG_SETMASK, &signals_before, nullptr);
  hooks::PrepareParameters();
  compat::DefaultOriginsToSlots();
  hooks::setting_names::DefineMirrors(member);
  resources::RegisterWorkers(member);
  hooks::InstallMemory();
  hooks::InstallTransaction();
  hooks::InstallExecutor();
  hooks::InstallUtility();
  // Without the setting, the catalogs may still hold fusion tables, which need their guards.
  const bool fusion_tables = fusion::server::Configured() || fusion::server::HasHadStorage();
  hooks::InstallQueryPlanner(fusion_tables);
  hooks::InstallPermissions();
  hooks::InstallSharding();
  hooks::InstallErrorContext();
  if (fusion_tables || member) {
    hooks::InstallObjectAccess(fusion_tables);
  }
  if (fusion_tables) {
    hooks::InstallPlanner();
    hooks::InstallFunctionCalls();
  }
  if (fusion::server::Configured()) {
    hooks::InstallSlotWarning();
  }
  hooks::InstallAuthentication();
  hooks::InstallRewindSource();
  if (member) {
    hooks::InstallNameGuard();
    hooks::InstallDecodingGate();
    hooks::InstallSubscriberGate();
    hooks::stream_compression::InstallReceiver();
  }
  if (member && fusion::server::Configured()) {
    hooks::InstallAccessMode();
  }
}
