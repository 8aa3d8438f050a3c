#include "bgworkers/replication/apply/received.h"

#include <memory>
#include <vector>

#include "multimaster/change/batch.h"
#include "multimaster/spool/spool.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "miscadmin.h"
#include "replication/origin.h"
}

#include "bgworkers/replication/apply/apply_batch.h"
#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/send/spool_place.h"
#include "bgworkers/replication/send/spool_repairs.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kUpkeepMs = 1'000;
constexpr long kFullMs = 10;  // when nothing is taken until there is room
constexpr std::size_t kReadBytes = std::size_t{1} << 20;  // as much as is read at once

// An error jumps over frames, never over this.
struct Received {
  Origin origin;
  std::unique_ptr<Spool> spool;
  std::unique_ptr<SpoolReader> reader;
  std::vector<SpooledTransaction> batches;  // read, and applied up to `next`
  std::size_t next = 0;
  bool taking = false;  // the last one: there is more of it
  uint64_t last = 0;    // newest batch
  SpoolExtent there;    // when the spool was opened
  uint64_t max_bytes = 0;
  bool trusted = false;  // the spool is open, and nothing has failed on it
  bool unsynced = false;
  bool alone = false;  // too much for the others to be served from here
  Stopwatch since_upkeep;
};
Received* g_received = nullptr;

// After a failed write or sync nobody knows what the disk holds, so nothing is tried again on the
// same files. Opening the spool finds out, and writes anew what no sync has vouched for.
template <typename F>
void UseSpool(F work) {
  g_received->trusted = false;
  pg::Boundary(work);
  g_received->trusted = true;
}

// The peer's own spool bounds what this one is asked to keep; the bound here is in KeepUpReceived.
Status Open() {
  g_received->reader.reset();
  g_received->spool.reset();
  Result<std::unique_ptr<Spool>> opened = OpenSpool(g->site, g_received->origin, UINT64_MAX / 4);
  if (!opened.ok()) {
    return opened.status();
  }
  g_received->spool = std::move(opened).value();
  g_received->spool->AddPeer(SiteId(g->own_site));
  g_received->last = g_received->spool->index().Of(g_received->origin).received;
  g_received->reader =
      std::make_unique<SpoolReader>(g_received->spool->Read(g_received->origin, 1));
  Result<SpoolExtent> there = ExtentOf(*g_received->reader);
  if (there.ok()) {
    g_received->there = there.value();
  }
  return there.status();
}

void OpenReceived() {
  if (g_received == nullptr) {
    pg::Boundary([] { g_received = new Received; });
    g_received->origin = {SiteId(g->site), 1};
    g_received->max_bytes = static_cast<uint64_t>(NumberSetting("pgquorum.replication_spool_size"))
                            << 20;
  }
  if (!g_received->trusted) {
    g->received = 0;  // BeginReceived() takes it from what is found
    UseSpool([] { return Open(); });
    ReportReceivedSpool(g->site, *g_received->spool);
  }
}

}  // namespace

void DistrustReceived() {
  if (g_received != nullptr) {
    g_received->trusted = false;
  }
}

void BeginReceived(XLogRecPtr applied) {
  // Nothing is given back before it is in the tables, so they have what is in front of the oldest.
  // A spool whose oldest segment is missing has been emptied.
  g->taken = g->applied = Max(applied, g_received->there.from);
  g->received = g->received == 0 ? g_received->there.to : Max(g->received, g->applied);
  UseSpool([]() -> Status {
    g_received->batches.clear();
    g_received->next = 0;
    g_received->taking = false;
    if (g->received < g->applied) {
      // It is new, or the disk has lost its end: what comes next would leave a hole.
      g_received->spool.reset();
      RemoveSpool(g->site);
      g->received = g->applied;
      Status opened = Open();
      // Until something is applied, nothing else here says where the stream begins.
      g_received->there = {g->applied, g->applied};
      return opened;
    }
    g_received->reader->Seek(1);  // so that reading fails if all files are gone
    return g_received->reader->SeekBehind(g->applied);
  });
  g->durable = g->applied;
}

bool MayReceive() {
  return g->in_transaction || g_received->spool->index().bytes() < g_received->max_bytes;
}

void KeepReceived(std::string_view batch) {
  BatchHeader header = pg::Boundary([&] { return PeekBatch(batch); });
  if (header.from > g->received) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("changes of site %u between %s and %s were not received", g->site,
                           LsnText(g->received), LsnText(header.from))));
  }
  if (header.to <= g->received) {
    return;  // it is here
  }
  UseSpool([&]() -> Status {
    Result<SpoolIndex::Appended> appended =
        g_received->spool->Append(g_received->origin, g_received->last + 1, header.to, batch);
    if (!appended.ok()) {
      return appended.status();
    }
    PGQUORUM_CHECK(appended.value() == SpoolIndex::Appended::kYes);
    ++g_received->last;
    return g_received->spool->Write();
  });
  g_received->unsynced = true;
  g->received = header.unfinished ? g->received : header.to;
}

bool ApplyReceived() {
  if (g_received->taking) {
    g_received->taking = !ContinueBatch();
    return !g_received->taking;
  }
  if (g_received->next == g_received->batches.size()) {
    if (g_received->reader->next() > g_received->last) {
      return false;
    }
    UseSpool([]() -> Status {
      g_received->next = 0;
      g_received->batches.clear();
      Result<std::vector<SpooledTransaction>> read =
          g_received->reader->Read(g_received->last, kReadBytes);
      if (read.ok()) {
        g_received->batches = std::move(read).value();
      }
      return read.status();
    });
  }
  g_received->taking = !TakeBatch(g_received->batches[g_received->next++].bytes);
  return !g_received->taking;
}

XLogRecPtr BeginStream() {
  GiveUpStream();
  AwaitGang();
  OpenReceived();
  XLogRecPtr applied = replorigin_session_get_progress(true);
  if (g->local_end == 0) {
    g->local_end = GetFlushRecPtr(nullptr);  // an earlier worker's commits end there or before
  }
  return applied;
}

void ApplyWithoutPeer() {
  BeginReceived(BeginStream());
  while (ApplyReceived() || g_received->taking) {
    if (g_received->taking) {
      PauseApplying(kUpkeepMs);
    }
    CHECK_FOR_INTERRUPTS();
  }
  BeginStream();  // what has no end yet comes again
}

void KeepUpReceived() {
  bool full = g_received->spool->index().bytes() > g_received->max_bytes;
  if (!g_received->since_upkeep.Lap(full ? kFullMs : kUpkeepMs)) {
    return;
  }
  bool alone = full && g->released < g->told;
  if (alone && !g_received->alone) {
    ereport(LOG, (errmsg("pgquorum: changes of site %u are no longer kept for the others", g->site),
                  errdetail("They need more than pgquorum.replication_spool_size.")));
  }
  g_received->alone = alone;
  // What was told to the peer is durable in the tables.
  uint64_t needless = full ? g->told : Min(g->told, g->released);
  UseSpool([&]() -> Status {
    Spool& spool = *g_received->spool;
    Status status = g_received->unsynced ? spool.Sync() : Status::Ok();
    if (status.ok() && needless != 0) {
      status = spool.AcknowledgePosition(SiteId(g->own_site), g_received->origin, needless);
    }
    // One segment stays: making a new, empty one each time would cost more than it saves.
    bool trims = spool.index().bytes() > SpoolOptions().segment_bytes;
    return status.ok() && trims ? spool.Trim() : status;
  });
  g_received->unsynced = false;
  g->durable = g->received;
}

}  // namespace pgquorum::replication::server
