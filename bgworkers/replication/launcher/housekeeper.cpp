// What a group needs done from time to time, at one site for all: the one with the lowest number.
#include "bgworkers/replication/launcher/housekeeper.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"
}

#include <cstdlib>
#include <string>

#include "bgworkers/replication/database_worker.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kLookMs = 1'000;

struct Task {
  const char* name;     // of pgquorum_internal.keep_up()
  const char* setting;  // its interval in ms, 0: never
  Stopwatch since_done;
};

Task g_tasks[] = {{"tombstones", "pgquorum.replication_tombstone_interval", {}},
                  {"schemas", "pgquorum.replication_tombstone_interval", {}},
                  {"verify", "pgquorum.replication_verify_interval", {}}};

// True: there is more to do.
bool Run(const char* task) {
  BeginWork();
  char* statement = psprintf("SELECT WHERE pgquorum_internal.keep_up('%s')", task);
  pgstat_report_activity(STATE_RUNNING, statement);
  SPI_execute(statement, false, 0);
  bool more = SPI_processed > 0;
  EndWork();
  pgstat_report_activity(STATE_IDLE, nullptr);
  return more;
}

// A site that is away makes it fail; it comes back, so it is said once.
void RunWhenDue(Task& task) {
  static Status status;
  static std::string logged;
  int64_t interval_ms = NumberSetting(task.setting);
  if (interval_ms == 0 || !task.since_done.HasRun(interval_ms)) {
    return;
  }
  bool more = false;
  status = pg::Try([&] { more = Run(task.name); });
  if (!status.ok()) {
    AbortOutOfAnyTransaction();
    MemoryContextSwitchTo(TopMemoryContext);
    if (status.ToString() != logged) {
      logged = status.ToString();
      ereport(LOG, (errmsg("pgquorum: replication maintenance: %s", logged.c_str())));
    }
  }
  task.since_done = more ? Stopwatch() : Stopwatch::Started();
}

}  // namespace

void RunHousekeeper() {
  BeginDatabaseWorker();
  for (Task& task : g_tasks) {
    task.since_done.Start();
  }
  while (true) {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
    }
    for (Task& task : g_tasks) {
      RunWhenDue(task);
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

}  // namespace pgquorum::replication::server
