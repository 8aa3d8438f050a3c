// Entry point of the preloaded library.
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
#include "extension/api/handlers.h"
#include "extension/backup/handlers.h"
#include "extension/boot/boot.h"
#include "extension/boot/reexec.h"
#include "extension/guards/handlers.h"
#include "extension/hooks/events.h"
#include "extension/member/handlers.h"
#include "extension/member/member_tls.h"
#include "extension/member/name_guard.h"
#include "extension/member/start_guard.h"
#include "extension/member/stream_compression.h"
#include "extension/member/subscriber_gate.h"
#include "extension/modules/handlers.h"
#include "extension/modules/loader.h"
#include "extension/resources.h"
#include "extension/settings/handlers.h"
#include "extension/settings/parameter_boot.h"
#include "extension/settings/raft_settings.h"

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
  member::InstallStartGuard();
  compat::DefaultOriginsToSlots();
  // Single-user mode (pg_rewind uses it), binary upgrade and `postgres -C` get the settings and
  // little else.
  if (!IsPostmasterEnvironment || IsBinaryUpgrade) {
    hooks::Attach(hooks::Part::kMember, member::RecoveryHandlers());
    if (IsBinaryUpgrade) {
      hooks::Attach(hooks::Part::kSettings, settings::SettingsUpgradeHandlers());
      hooks::Attach(hooks::Part::kGuards, guards::UpgradeHandlers());
    }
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
  settings::PrepareParameters();
  compat::DefaultOriginsToSlots();
  settings::setting_names::DefineMirrors(member);
  hooks::Attach(hooks::Part::kGuards, guards::GuardHandlers(member));
  hooks::Attach(hooks::Part::kApi, api::ApiHandlers());
  hooks::Attach(hooks::Part::kMember, member::MemberHandlers(member));
  hooks::Attach(hooks::Part::kSettings, settings::SettingsHandlers());
  hooks::Attach(hooks::Part::kBackup, backup::server::BackupHandlers());
  modules::Prepare(member);
  modules::AttachHandlers(member);
  resources::RegisterWorkers(member);
  member::member_tls::Install();
  if (member) {
    hooks::InstallNameGuard();
    member::InstallSubscriberGate();
    member::stream_compression::InstallReceiver();
  }
}
