#include "bgworkers/replication/send/spool_repairs.h"

#include <algorithm>
#include <array>

extern "C" {
#include "executor/spi.h"
#include "utils/builtins.h"
}

#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/spi_work.h"

namespace pgquorum::replication::server {

namespace {

constexpr const char* kIncompleteEnd = "ends with an incomplete batch";

// `lost`: peers that have not applied up to there lack changes; 0: none does.
void ReportRepair(uint16_t sender, const char* file, const char* problem, XLogRecPtr lost) {
  ereport(WARNING,
          (errcode(ERRCODE_DATA_CORRUPTED), errmsg("pgquorum: \"%s\" %s", file, problem),
           lost == 0 ? errdetail("The spool was repaired.")
                     : errdetail("Changes up to %s can no longer be sent.", LsnText(lost)),
           lost == 0 ? 0
                     : errhint("Run system.resume_replication_site() at each site that reports "
                               "missed changes.")));
  MemoryContext memory = CurrentMemoryContext;
  BeginOwnWork();
  if (Holds("pg_catalog.to_regclass('pgquorum_internal.spool_repair') IS NOT NULL")) {
    SPI_execute("SET LOCAL synchronous_commit = local", false, 0);
    SPI_execute(
        psprintf("INSERT INTO pgquorum_internal.spool_repair"
                 " (site_id, file, problem, lost_lsn)"
                 " VALUES (NULLIF(%u, 0), %s, %s, NULLIF('%s'::pg_catalog.pg_lsn, '0/0'))",
                 sender, quote_literal_cstr(file), quote_literal_cstr(problem), LsnText(lost)),
        false, 0);
  }
  EndWork();
  MemoryContextSwitchTo(memory);
}

// Of the directory if `name` is empty.
char* PathInSpool(uint16_t sender, const std::string& name) {
  std::array<char, MAXPGPATH> directory{};
  SpoolDirectory(sender, directory.data());
  return psprintf("%s%s%s", directory.data(), name.empty() ? "" : "/", name.c_str());
}

void ReportDamage(uint16_t sender, const Spool& spool, XLogRecPtr lost) {
  for (const SpoolDamage& damage : spool.damage()) {
    ReportRepair(sender, PathInSpool(sender, damage.file), damage.what.c_str(), lost);
  }
}

// 0 if no peer is in front of `position`.
XLogRecPtr IfPeerLacks(XLogRecPtr position) {
  PeerPosition peers[kMaxPeers];  // NOLINT(modernize-avoid-c-arrays)
  const int count = PeerPositions(peers);
  const bool lacks = std::any_of(peers, peers + count, [&](const PeerPosition& peer) {
    // A slot that is still being made has applied nothing, not even kNothingApplied.
    return peer.applied != 0 && std::max(peer.since, peer.applied) < position;
  });
  return lacks ? position : 0;
}

}  // namespace

void ReportReceivedSpool(uint16_t sender, const Spool& spool) {
  ReportDamage(sender, spool, 0);
  if (spool.found_end().incomplete) {
    ReportRepair(sender, PathInSpool(sender, spool.found_end().file), kIncompleteEnd, 0);
  }
}

void ReportOwnSpool(const Spool& spool, const SpoolExtent& extent, const char* new_slot) {
  const XLogRecPtr synced = SpooledPosition();
  const bool is_short = extent.to < synced;
  const XLogRecPtr lost_end = is_short ? IfPeerLacks(synced) : 0;
  const SpoolEnd& end = spool.found_end();
  const char* path = PathInSpool(kOwnChanges, end.file);
  if (!spool.damage().empty()) {
    ReportDamage(kOwnChanges, spool, is_short ? lost_end : IfPeerLacks(extent.from));
  } else if (end.file.empty()) {
    if (lost_end != 0) {
      ReportRepair(kOwnChanges, new_slot == nullptr ? path : psprintf("pg_replslot/%s", new_slot),
                   "is missing", lost_end);
    }
  } else if (is_short && extent.to != 0) {  // a spool that was trimmed to its end has no extent
    ReportRepair(kOwnChanges, path, "is cut short", lost_end);
  } else if (end.incomplete) {
    ReportRepair(kOwnChanges, path, kIncompleteEnd, lost_end);
  }
}

}  // namespace pgquorum::replication::server
