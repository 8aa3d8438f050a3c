// The worker that decodes this site's log, once for all peers: changes become batches
// (core/change/batch.h), and these go to the spool, whose files the peers' senders follow.
//
// Nothing here decides whether a transaction arrives once: peers know the position up to which they
// have applied, and the log is what is true. A batch may be sent before it is durable; after a
// crash the same transactions are decoded from the log again. The slot lets go of the log only up
// to what the spool has on disk.
#include "bgworkers/replication/send/decoder.h"

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/large_buffer.h"
#include "base/storage/file.h"
#include "multimaster/change/batch.h"
#include "multimaster/change/record.h"
#include "multimaster/spool/spool.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogreader.h"
#include "access/xlogutils.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "replication/decode.h"
#include "replication/logical.h"
#include "replication/slot.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/database_worker.h"
#include "bgworkers/replication/send/output_plugin.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/send/spool_place.h"
#include "bgworkers/replication/send/spool_repairs.h"
#include "bgworkers/replication/send/spool_state.h"
#include "bgworkers/replication/send/standbys.h"
#include "pgcommon/stopwatch.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kUpkeepMs = 1'000;
// Positions without changes: others wait for them (comparing sites, leaving), and an idle site's
// peers must not seem to lag.
constexpr long kProgressMs = 100;
// Who commits a change wakes this worker; other records need no hurry. A commit that did not wait
// for the disk is read once it is there.
constexpr long kLookMs = 100;
constexpr long kUnflushedMs = 5;
constexpr uint32_t kRecordsBetweenLooks = 4'096;

// An error jumps over frames, never over this.
struct Decoder {
  Origin own;
  std::unique_ptr<Spool> spool;
  BatchCodec codec;
  LogicalDecodingContext* context = nullptr;

  std::string records;  // of the batch that is being filled
  std::string batch;
  bool continues = false;   // the batch begins inside of a transaction
  Stopwatch age;            // since its first record came
  uint64_t sequence = 0;    // of the newest batch
  XLogRecPtr from = 0;      // behind the newest finished one
  XLogRecPtr position = 0;  // behind the newest record that was decoded
  XLogRecPtr flushed = 0;   // the log's end that survives, when it was last asked for
  Stopwatch since_upkeep;
  bool unsynced = false;

  Compression compression = Compression::kZstd;  // settings
  std::size_t batch_bytes = 0;
  int64_t batch_changes = 0;  // 0: no limit
  int64_t changes = 0;        // in `records`
  uint64_t spool_bytes = 0;
  long batch_timeout_ms = 0;
};
Decoder* g_decoder = nullptr;

void ReadSettings() {
  const char* text = GetConfigOption("pgquorum.replication_compression", true, false);
  g_decoder->compression = text == nullptr || strcmp(text, "zstd") == 0 ? Compression::kZstd
                           : strcmp(text, "lz4") == 0                   ? Compression::kLz4
                                                                        : Compression::kNone;
  g_decoder->batch_bytes =
      static_cast<std::size_t>(NumberSetting("pgquorum.replication_batch_size")) * 1024;
  g_decoder->batch_changes = NumberSetting("pgquorum.replication_batch_changes");
  g_decoder->batch_timeout_ms = NumberSetting("pgquorum.replication_batch_timeout");
}

// ---- the spool ---------------------------------------------------------------------------------

// What is on disk may leave the log.
void Sync() {
  if (g_decoder->unsynced) {
    pg::Boundary([] { return g_decoder->spool->Sync(); });
    g_decoder->unsynced = false;
  }
  if (g_decoder->from > MyReplicationSlot->data.confirmed_flush) {
    LogicalConfirmReceivedLocation(g_decoder->from);
  }
}

void TakePositions() {
  static PeerPosition peers[kMaxPeers];
  static int count = 0;
  count = PeerPositions(peers);
  pg::Boundary([]() -> Status {
    static std::map<SiteId, bool> known;  // whether the peer is still there
    for (auto& [site, there] : known) {
      there = false;
    }
    for (int i = 0; i < count; ++i) {
      SiteId site(peers[i].site);
      if (!known.contains(site)) {
        g_decoder->spool->AddPeer(site);
      }
      known[site] = true;
      XLogRecPtr needless = Max(peers[i].since, peers[i].applied);
      Status status = g_decoder->spool->AcknowledgePosition(site, g_decoder->own, needless);
      if (!status.ok()) {
        return status;
      }
    }
    for (auto peer = known.begin(); peer != known.end();) {
      if (!peer->second) {
        g_decoder->spool->RemovePeer(peer->first);
      }
      peer = peer->second ? std::next(peer) : known.erase(peer);
    }
    return Status::Ok();
  });
}

// A peer that holds back more than there is room for needs a new copy when it comes back. While it
// is connected the decoder waits for it, and writers slow down, until the log takes as much room
// again.
void ParkOne() {
  std::optional<SiteId> peer = g_decoder->spool->index().PeerToPark();
  if (!peer) {
    return;
  }
  uint16_t site = peer->value();
  PeerPosition peers[kMaxPeers];
  int count = PeerPositions(peers);
  for (int i = 0; i < count; ++i) {
    if (peers[i].site == site && peers[i].pid != 0) {
      if (GetXLogInsertRecPtr() - g_decoder->from > g_decoder->spool_bytes) {
        kill(peers[i].pid, SIGTERM);  // it is parked once its sender has ended
      }
      return;
    }
  }
  ParkPeer(site);
  ereport(WARNING,
          (errmsg("pgquorum: site %u is parked: its unapplied changes exceed the spool size limit",
                  site),
           errdetail("It has not applied what this site has written, and the spool has %llu "
                     "bytes.",
                     static_cast<unsigned long long>(g_decoder->spool->index().bytes())),
           errhint("Remove it with system.remove_replication_site() and join it again. "
                   "pgquorum.replication_spool_size sets the limit.")));
}

void Trim() {
  // One segment stays: making a new, empty one each time would cost more than it saves.
  if (g_decoder->spool->index().bytes() > SpoolOptions().segment_bytes) {
    pg::Boundary([] { return g_decoder->spool->Trim(); });
  }
}

// Waiting helps only when those who are behind are there to come nearer.
uint32_t DelayForWriters() {
  PeerPosition peers[kMaxPeers];
  int count = PeerPositions(peers);
  int last = 0;
  for (int i = 1; i < count; ++i) {
    last = peers[i].applied < peers[last].applied ? i : last;
  }
  if (count == 0 || peers[last].pid == 0) {
    return 0;
  }
  return g_decoder->spool->index().Pressure() *
         static_cast<uint32_t>(NumberSetting("pgquorum.replication_max_delay")) / 1'000;
}

void Publish() {
  SpoolState state = {g_decoder->from, g_decoder->spool->index().bytes(), DelayForWriters()};
  bool slowed = ReadSpoolState().write_delay_ms != 0;
  if (slowed != (state.write_delay_ms != 0)) {
    ereport(LOG, (errmsg(slowed ? "pgquorum: writers no longer wait for other sites"
                                : "pgquorum: writers slow down, as other sites take changes too "
                                  "slowly")));
  }
  PublishSpoolState(state);
}

void KeepUp() {
  g_decoder->since_upkeep.Start();
  Sync();
  TakePositions();
  Trim();
  ParkOne();
  Publish();
}

void KeepUpWhenDue() {
  if (g_decoder->since_upkeep.HasRun(kUpkeepMs)) {
    KeepUp();
  }
}

void Pause(long ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
  if (ConfigReloadPending) {
    ConfigReloadPending = false;
    ProcessConfigFile(PGC_SIGHUP);
    ReadSettings();
  }
}

// ---- batches -----------------------------------------------------------------------------------

// `to`: all that ends there or before is complete, unless a transaction goes on in the next batch.
void CloseBatch(XLogRecPtr to, bool unfinished) {
  BatchHeader header{g_decoder->from, to, g_decoder->continues, unfinished};
  pg::Boundary([&] {
    g_decoder->codec.Encode(header, g_decoder->records, g_decoder->compression, g_decoder->batch);
  });
  const Stopwatch waited = Stopwatch::Started();
  while (!pg::Boundary([&]() -> Result<bool> {
    Result<SpoolIndex::Appended> appended =
        g_decoder->spool->Append(g_decoder->own, g_decoder->sequence + 1, to, g_decoder->batch);
    if (!appended.ok() || appended.value() == SpoolIndex::Appended::kFull) {
      return appended.ok() ? Result<bool>(false) : appended.status();
    }
    PGQUORUM_CHECK(appended.value() == SpoolIndex::Appended::kYes);
    Status written = g_decoder->spool->Write();
    return written.ok() ? Result<bool>(true) : written;
  })) {
    if (waited.HasRun(kStallMs)) {
      NoteStall("the decoder waits for room in the spool (pgquorum.replication_spool_size)");
    }
    KeepUp();
    Pause(kLookMs);
  }
  ++g_decoder->sequence;
  g_decoder->unsynced = true;
  g_decoder->records.clear();
  g_decoder->changes = 0;
  ReleaseIfLarge(g_decoder->records);
  ReleaseIfLarge(g_decoder->batch);
  g_decoder->continues = unfinished;
  if (!unfinished) {
    g_decoder->from = to;
    ClearStall();
  }
  ForgetDescribedTables();
  WakeSenders();
}

void PrepareWrite(LogicalDecodingContext* context, XLogRecPtr, TransactionId, bool) {
  resetStringInfo(context->out);
}

// A record of the transaction that is being decoded.
void Write(LogicalDecodingContext* context, XLogRecPtr, TransactionId, bool) {
  if (g_decoder->records.empty()) {
    g_decoder->age.Start();
  }
  pg::Boundary([&] {
    AddToBatch({context->out->data, static_cast<std::size_t>(context->out->len)},
               g_decoder->records);
  });
  if (!EndsWithRow()) {
    return;
  }
  ++g_decoder->changes;
  if (g_decoder->records.size() >= g_decoder->batch_bytes ||
      (g_decoder->batch_changes != 0 && g_decoder->changes >= g_decoder->batch_changes)) {
    CloseBatch(EndOfTransaction(), true);
  }
}

// The log has nothing more for the moment. Sends what is there, and says how long nothing is due.
long Settle() {
  long due = GetXLogInsertRecPtr() > g_decoder->flushed ? kUnflushedMs : kLookMs;
  if (!g_decoder->records.empty()) {
    long ms = g_decoder->age.LeftOf(g_decoder->batch_timeout_ms);
    if (ms > 0) {
      return Min(due, ms);
    }
    CloseBatch(g_decoder->position, false);
  } else if (g_decoder->position > g_decoder->from &&
             (TakeBarrier() || g_decoder->age.HasRun(kProgressMs))) {
    g_decoder->age.Start();
    CloseBatch(g_decoder->position, false);
  }
  KeepUpWhenDue();
  return due;
}

// What the others have must survive a failover inside of this site: its new primary could neither
// send it again nor take it back.
int ReadPage(XLogReaderState* reader, XLogRecPtr page, int length, XLogRecPtr target,
             char* buffer) {
  XLogRecPtr until = page + static_cast<XLogRecPtr>(length);
  Stopwatch waited = Stopwatch::Started();  // for standbys
  while (g_decoder->flushed < until) {
    g_decoder->flushed = SurvivingEnd();
    if (g_decoder->flushed < until) {
      if (GetFlushRecPtr(nullptr) < until) {
        waited.Start();
        NoteProgress();
        ClearStall();
      } else if (waited.HasRun(kStallMs)) {
        NoteStall("the decoder waits for the standbys in synchronous_standby_names");
      }
      Pause(Settle());
    }
  }
  NoteProgress();
  int there = read_local_xlog_page(reader, page, length, target, buffer);
  return static_cast<int>(Min(static_cast<XLogRecPtr>(there), g_decoder->flushed - page));
}

// ---- start -------------------------------------------------------------------------------------

int ReadOwnSite() {
  BeginWork();
  SPI_execute("SELECT site_id FROM pgquorum_internal.replication_group", true, 1);
  bool is_null = false;
  int site =
      SPI_processed == 0
          ? 0
          : DatumGetInt32(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &is_null));
  EndWork();
  return site;
}

// What the spool has is worth nothing without the slot that goes on behind it.
void MakeSlot(const char* name) {
  RemoveSpool(kOwnChanges);
  BeginWork();
  SPI_execute(psprintf("SELECT pg_catalog.pg_create_logical_replication_slot('%s',"
                       " 'pgquorum_replication')",
                       name),
              false, 0);
  EndWork();
}

// The extent ends behind the newest batch, or in front of a transaction that is there only in part.
SpoolExtent OpenOwnSpool() {
  return pg::Boundary([]() -> Result<SpoolExtent> {
    Result<std::unique_ptr<Spool>> opened =
        OpenSpool(kOwnChanges, g_decoder->own, g_decoder->spool_bytes);
    if (!opened.ok()) {
      return opened.status();
    }
    g_decoder->spool = std::move(opened).value();
    g_decoder->sequence = g_decoder->spool->index().Of(g_decoder->own).received;
    SpoolReader reader = g_decoder->spool->Read(g_decoder->own, 1);
    return ExtentOf(reader);
  });
}

void Begin() {
  char name[NAMEDATALEN];
  DecoderSlotName(name);
  const bool is_new = SearchNamedReplicationSlot(name, true) == nullptr;
  if (is_new) {
    MakeSlot(name);
  }
  const SpoolExtent extent = OpenOwnSpool();
  ReportOwnSpool(*g_decoder->spool, extent, is_new ? name : nullptr);
  const XLogRecPtr spooled = extent.to;
  compat::AcquireSlot(name);
  if (spooled > GetFlushRecPtr(nullptr)) {
    ereport(
        ERROR,
        (errcode(ERRCODE_DATA_CORRUPTED),
         errmsg("the spool of site %u is ahead of the server's WAL", g_decoder->own.site.value()),
         errhint("The data directory was restored in part. Remove the directory %s in it; "
                 "peers that have applied more than is here must be set up again.",
                 kSpoolParent)));
  }
  g_decoder->from = g_decoder->position = Max(spooled, MyReplicationSlot->data.confirmed_flush);
  List* options = list_make2(
      makeDefElem(pstrdup("version"),
                  reinterpret_cast<Node*>(makeString(psprintf("%u", kRecordVersion))), -1),
      makeDefElem(pstrdup("site"),
                  reinterpret_cast<Node*>(makeString(psprintf("%u", g_decoder->own.site.value()))),
                  -1));
  static XLogReaderRoutine routine = {ReadPage, wal_segment_open, wal_segment_close};
  g_decoder->context = CreateDecodingContext(g_decoder->from, options, false, &routine,
                                             PrepareWrite, Write, nullptr);
  XLogBeginRead(g_decoder->context->reader, MyReplicationSlot->data.restart_lsn);
}

[[noreturn]] void Decode() {
  XLogReaderState* reader = g_decoder->context->reader;
  for (uint32_t records = 1;; ++records) {
    char* error = nullptr;
    XLogRecord* record = XLogReadRecord(reader, &error);
    if (record == nullptr) {
      ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                      errmsg("could not read WAL: %s", error == nullptr ? "it ends" : error)));
    }
    LogicalDecodingProcessRecord(g_decoder->context, reader);
    g_decoder->position = Max(g_decoder->position, reader->EndRecPtr);
    if (g_decoder->records.size() >= g_decoder->batch_bytes) {
      CloseBatch(g_decoder->position, false);
    }
    if (records % kRecordsBetweenLooks == 0) {  // else only when the log has nothing more
      KeepUpWhenDue();
    }
    CHECK_FOR_INTERRUPTS();
  }
}

}  // namespace

void RunDecoder() {
  g_decoder = new Decoder;
  BeginDatabaseWorker();
  if (GetConfigOption("output_plugin_libraries", true, false) != nullptr) {
    SetConfigOption("output_plugin_libraries", "pgoutput, pgquorum_replication", PGC_SUSET,
                    PGC_S_OVERRIDE);
  }
  ReadSettings();
  g_decoder->spool_bytes = static_cast<uint64_t>(NumberSetting("pgquorum.replication_spool_size"))
                           << 20;
  int site = ReadOwnSite();
  if (site == 0) {
    proc_exit(0);  // the group is gone
  }
  g_decoder->own = {SiteId(static_cast<uint16_t>(site)), 1};
  BeginStreamStage(StreamStage::kDecode, 0);
  Begin();
  Decode();
}

}  // namespace pgquorum::replication::server
