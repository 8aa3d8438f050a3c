// Entry points of the library: the manager of a database's workers, and the workers themselves. The
// decoder's is in output_plugin.cpp, SQL functions are where they belong.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/apply/apply_member.h"
#include "bgworkers/replication/apply/apply_worker.h"
#include "bgworkers/replication/database_worker.h"
#include "extension/replication/ddl/sequences.h"
#include "bgworkers/replication/send/decoder.h"
#include "bgworkers/replication/remote/finish_branches.h"
#include "bgworkers/replication/launcher/housekeeper.h"
#include "bgworkers/replication/launcher/manager_release.h"
#include "bgworkers/replication/launcher/promoted_standby.h"
#include "bgworkers/replication/launcher/site_metrics.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/send/spool_state.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/guard.h"
#include "pgcommon/worker.h"
#include "pgcommon/capabilities.h"

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_EXPORT void _PG_init(void) {
  pgquorum::capabilities::RequireFromCore(pgquorum::capabilities::Capability::kMultimaster);
}

namespace pgquorum::replication::server {

namespace {

constexpr long kLookMs = 500;
constexpr int kMaxChildren = 66;

constexpr int kHousekeeper = 0;  // among the numbers of sites
constexpr int kDecoder = -1;

struct Wanted {
  int site;
  bool copies;  // it has to take that site's rows before it goes on
};

struct Child {
  int site;
  bool copies;
  BackgroundWorkerHandle* handle;
};

Child g_children[kMaxChildren];
int g_child_count = 0;

BackgroundWorker WorkerFor(int site) {
  constexpr char kLibrary[] = "pgquorum_replication";
  if (site == kHousekeeper) {
    return pg::Helper(kLibrary, "pgquorum_replication_housekeeper_main",
                      "pgquorum replication upkeep");
  }
  if (site == kDecoder) {
    return pg::Helper(kLibrary, "pgquorum_replication_decoder_main",
                      "pgquorum replication decoder");
  }
  BackgroundWorker worker =
      pg::Helper(kLibrary, "pgquorum_replication_apply_main", "pgquorum replication");
  snprintf(worker.bgw_name, BGW_MAXLEN, "pgquorum replication from site %d", site);
  return worker;
}

// A worker looks whether it has to copy when it starts.
void StartChild(const Wanted& wanted) {
  int site = wanted.site;
  BackgroundWorker worker = WorkerFor(site);
  worker.bgw_main_arg = Int32GetDatum(site);
  memcpy(worker.bgw_extra, &MyDatabaseId, sizeof(MyDatabaseId));
  Child* child = nullptr;
  for (int i = 0; i < g_child_count; ++i) {
    if (g_children[i].site == site) {
      child = &g_children[i];
    }
  }
  if (child == nullptr) {
    if (g_child_count == kMaxChildren) {
      return;
    }
    child = &g_children[g_child_count++];
    child->site = site;
    child->handle = nullptr;
  }
  pid_t pid = 0;
  if (child->handle != nullptr) {
    if (GetBackgroundWorkerPid(child->handle, &pid) != BGWH_STOPPED) {
      if (wanted.copies && !child->copies) {
        TerminateBackgroundWorker(child->handle);
      }
      child->copies = wanted.copies;
      return;
    }
    pfree(child->handle);
    child->handle = nullptr;
  }
  child->copies = wanted.copies;
  MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
  if (!RegisterDynamicBackgroundWorker(&worker, &child->handle)) {
    child->handle = nullptr;
    ereport(WARNING, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                      errmsg("no background worker is left for \"%s\"", worker.bgw_name),
                      errhint("Raise max_worker_processes.")));
  }
  MemoryContextSwitchTo(before);
}

// Of sites that have left.
void StopOthers(const Wanted* wanted, int count) {
  for (int i = 0; i < g_child_count; ++i) {
    bool member = false;
    for (int n = 0; n < count; ++n) {
      member = member || wanted[n].site == g_children[i].site;
    }
    if (!member && g_children[i].handle != nullptr) {
      TerminateBackgroundWorker(g_children[i].handle);
    }
  }
}

// The group's tables are the extension's, and the extension may come later than this worker.
void Look() {
  const bool installed = BeginWorkOnExtension();
  Wanted wanted[kMaxChildren];
  int count = 0;
  if (installed) {
    RunRepeated(
        "SELECT pgquorum_internal.note_primary(), pgquorum_internal.forget_conflicts(),"
        " pgquorum_internal.open_when_heard() FROM pgquorum_internal.replication_group",
        false, 0);
    PublishClockIsAhead(Holds("pgquorum_internal.clock_is_ahead()"));
    RunRepeated(
        "SELECT site_id, copy_pending FROM pgquorum_internal.replication_site"
        " UNION ALL SELECT site_id, false FROM pgquorum_internal.departed_site"
        " WHERE until_lsn IS NOT NULL"
        " UNION ALL SELECT -1, false WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site)"
        " UNION ALL SELECT 0, false FROM pgquorum_internal.replication_group g"
        " WHERE g.site_id < (SELECT min(site_id) FROM pgquorum_internal.replication_site)",
        true, kMaxChildren);
    for (uint64_t i = 0; i < SPI_processed; ++i) {
      HeapTuple row = SPI_tuptable->vals[i];
      bool is_null = false;
      wanted[count++] = {DatumGetInt32(SPI_getbinval(row, SPI_tuptable->tupdesc, 1, &is_null)),
                         DatumGetBool(SPI_getbinval(row, SPI_tuptable->tupdesc, 2, &is_null))};
    }
  }
  EndWork();
  StopOthers(wanted, count);
  for (int i = 0; i < count; ++i) {
    StartChild(wanted[i]);
  }
}

// What is still in use is tried again at the next look.
void Release() {
  static Status status;
  status = pg::Try([] {
    FinishBranches();
    ReleaseSlots();
  });
  if (!status.ok()) {
    AbortOutOfAnyTransaction();
    MemoryContextSwitchTo(TopMemoryContext);
    if (status.sqlstate() != "55006") {
      ereport(
          LOG,
          (errmsg("pgquorum: could not drop slots or origins of the previous replication group: %s",
                  status.ToString().c_str())));
    }
  }
}

}  // namespace

}  // namespace pgquorum::replication::server

PGQUORUM_EXPORT void pgquorum_replication_apply_main(Datum argument);
void pgquorum_replication_apply_main(Datum argument) {
  pgquorum::replication::server::RunApplyWorker(static_cast<uint16_t>(DatumGetInt32(argument)));
}

PGQUORUM_EXPORT void pgquorum_replication_manager_main(Datum argument);
void pgquorum_replication_manager_main(Datum) {
  using namespace pgquorum::replication::server;
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  pgquorum::compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnection(MyBgworkerEntry->bgw_extra, nullptr, 0);
  PinSettings();
  TakeOwnIdentity();
  while (true) {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
    }
    Look();
    Release();
    MaintainSequences();
    PublishSiteMetrics();
    pgstat_report_activity(STATE_IDLE, nullptr);
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

PGQUORUM_EXPORT void pgquorum_replication_housekeeper_main(Datum argument);
void pgquorum_replication_housekeeper_main(Datum) {
  pgquorum::replication::server::RunHousekeeper();
}

PGQUORUM_EXPORT void pgquorum_replication_decoder_main(Datum argument);
void pgquorum_replication_decoder_main(Datum) {
  pgquorum::replication::server::RunDecoder();
}

PGQUORUM_EXPORT void pgquorum_replication_applier_main(Datum argument);
void pgquorum_replication_applier_main(Datum argument) {
  pgquorum::replication::server::RunApplier(argument);
}
