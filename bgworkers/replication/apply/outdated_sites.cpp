#include "bgworkers/replication/apply/outdated_sites.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

constexpr int64_t kAskReleaseMs = 5'000;
constexpr char kReleaseQuestion[] =
    "SELECT pg_catalog.to_regclass('pgquorum_internal.adjusted_row')";

bool IsPeerOutdated() {
  return Holds(psprintf(
      "(SELECT is_outdated FROM pgquorum_internal.replication_site WHERE site_id = %u)", g->site));
}

// Beside the link, which streams.
const char* AskPeer(const char* query) {
  return pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.ask_site(conninfo, %s)"
               " FROM pgquorum_internal.replication_site WHERE site_id = %u",
               quote_literal_cstr(query), g->site));
}

void SetPeerOutdated(bool outdated) {
  SPI_execute(
      psprintf("UPDATE pgquorum_internal.replication_site SET is_outdated = %s WHERE site_id = %u",
               outdated ? "true" : "false", g->site),
      false, 0);
}

}  // namespace

bool AllSitesAreCurrent() {
  static LocalTransactionId asked_in = InvalidLocalTransactionId;
  static bool current = false;
  if (asked_in != compat::MyLocalTransactionId()) {
    current = CanAdjustRows() &&
              pg::AskAsSuperuser(
                  "SELECT 1 FROM pgquorum_internal.replication_site WHERE is_outdated") == nullptr;
    asked_in = compat::MyLocalTransactionId();
  }
  return current;
}

void NotePeerRelease() {
  const bool outdated = g->link.AskForText(kReleaseQuestion) == nullptr;
  BeginOwnWork();
  if (outdated && CanAdjustRows() && !IsPeerOutdated()) {
    SetPeerOutdated(true);
  }
  EndWork();
}

void WatchPeerRelease() {
  static Stopwatch since_asked;
  static XLogRecPtr backlog_end = InvalidXLogRecPtr;
  if (!g->link.is_open()) {
    backlog_end = InvalidXLogRecPtr;  // it may fail over
    return;
  }
  if (backlog_end == InvalidXLogRecPtr && since_asked.Lap(kAskReleaseMs)) {
    BeginOwnWork();
    if (CanAdjustRows() && IsPeerOutdated() && AskPeer(kReleaseQuestion) != nullptr) {
      backlog_end = DatumGetLSN(DirectFunctionCall1(
          pg_lsn_in, CStringGetDatum(AskPeer("SELECT pgquorum_internal.snapshot_end()"))));
    }
    EndWork();
  }
  if (backlog_end != InvalidXLogRecPtr && g->applied >= backlog_end) {
    backlog_end = InvalidXLogRecPtr;
    BeginOwnWork();
    SetPeerOutdated(false);
    // It could not tell this when the stream began.
    SPI_execute(psprintf("UPDATE pgquorum_internal.replication_site SET server_id ="
                         " pgquorum_internal.server_id_at(conninfo, site_id) WHERE site_id = %u",
                         g->site),
                false, 0);
    EndWork();
  }
}

}  // namespace pgquorum::replication::server
