// What a peer's worker calls to take this site's changes: a procedure that does not return. It
// follows the spool's files and sends their batches as they are, and takes the peer's
// acknowledgements, through the copy mode of both directions that the server's own replication
// uses. So peers are ordinary clients, with whatever TLS and authentication the server asks for.
//
//   to the peer     'b' batch (core/change/batch.h)
//                   'p' size of a large batch, and its next part; if the peer has asked for parts
//                   'k' position that all peers have applied, and the time here; once a second
//   from the peer   'r' received, durable, applied: positions up to which it has everything, on
//                       disk, in its tables; and how much of its own log the last relies on
//
// Positions and times are 8 bytes, big endian. In the same way a site forwards what it has received
// of another one that is lost.
#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "multimaster/change/batch.h"
#include "multimaster/change/record.h"
#include "multimaster/errors.h"
#include "multimaster/spool/spool_reader.h"

#include "pgcommon/pg.h"
#include "pgcommon/port.h"

extern "C" {
#include "executor/spi.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "nodes/parsenodes.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "replication/slot.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "tcop/dest.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/send/peer_positions.h"
#include "base/pinned_settings.h"
#include "bgworkers/replication/shown_numbers.h"
#include "bgworkers/replication/send/spool_place.h"
#include "bgworkers/replication/send/spool_watch.h"
#include "bgworkers/replication/send/stage_lag.h"
#include "pgcommon/stopwatch.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::server {

namespace {

constexpr std::size_t kReadBytes = std::size_t{1} << 20;  // as much as is read at once
// libpq keeps a buffer as large as the largest message that it has received.
constexpr std::size_t kPartBytes = std::size_t{1} << 20;
constexpr int64_t kSenderMark = 0x70677365;
constexpr int kSenderNumbers = 7;
constexpr long kLookMs = 1'000;  // for a spool that begins anew, and to say that we are here

// An error jumps over frames, never over this.
struct Sender {
  std::unique_ptr<SpoolReader> reader;
  std::vector<SpooledTransaction> batches;  // read, and sent up to `next`
  std::size_t next = 0;
  std::size_t offset = 0;  // in that batch
  bool in_parts = false;
  std::string decoder_stall;  // as the peer was told
  uint16_t peer = 0;
  bool located = false;
  bool chained = false;     // the batch before the next one was read too
  XLogRecPtr start = 0;     // the peer has everything up to here
  XLogRecPtr sent = 0;      // it was sent what ends before it, or a part of that
  XLogRecPtr complete = 0;  // all of it
  int decoder = 0;          // process that writes the files
  XLogRecPtr received = 0;
  XLogRecPtr durable = 0;
  uint64_t bytes = 0;
  StageLag to_received;
  StageLag to_durable;
  StageLag to_applied;
  Stopwatch since_heard;
  Stopwatch since_said;
};
Sender* g_sender = nullptr;

[[noreturn]] void EndSession() {
  whereToSendOutput = DestNone;
  proc_exit(0);
}

// ---- from the peer -----------------------------------------------------------------------------

void TakeAcknowledgement(StringInfo message) {
  if (pq_getmsgbyte(message) != 'r') {
    ereport(ERROR,
            (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("unknown message of another site")));
  }
  auto received = static_cast<XLogRecPtr>(pq_getmsgint64(message));
  auto durable = static_cast<XLogRecPtr>(pq_getmsgint64(message));
  auto applied = static_cast<XLogRecPtr>(pq_getmsgint64(message));
  auto relies_on = static_cast<XLogRecPtr>(pq_getmsgint64(message));
  if (applied > durable || durable > received || received > Max(g_sender->sent, g_sender->start)) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("another site acknowledged a position that was not sent to it")));
  }
  g_sender->received = received;
  g_sender->durable = durable;
  g_sender->to_received.NoteReached(received);
  g_sender->to_durable.NoteReached(durable);
  g_sender->to_applied.NoteReached(applied);
  if (MyReplicationSlot != nullptr) {
    MovePosition(applied, relies_on);
  }
}

// False: the peer has ended the copy.
bool TakeMessages() {
  static StringInfoData message;
  if (message.data == nullptr) {
    MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
    initStringInfo(&message);
    MemoryContextSwitchTo(before);
  }
  while (true) {
    unsigned char kind = 0;
    pq_startmsgread();
    int got = pq_getbyte_if_available(&kind);
    if (got == 0) {
      pq_endmsgread();
      return true;
    }
    resetStringInfo(&message);
    if (got < 0 || pq_getmessage(&message, PQ_SMALL_MESSAGE_LIMIT) != 0 || kind == 'X') {
      EndSession();
    }
    if (kind != 'd') {
      return false;
    }
    g_sender->since_heard.Start();
    NoteProgress();
    TakeAcknowledgement(&message);
  }
}

// ---- to the peer -------------------------------------------------------------------------------

// The peer has all transactions that end there or before, or they are on their way.
XLogRecPtr Delivered() {
  const XLogRecPtr applied =
      MyReplicationSlot == nullptr ? 0 : MyReplicationSlot->data.confirmed_flush;
  return std::max({g_sender->start, g_sender->complete, applied});
}

// Who takes a lost site's changes notices by itself that no more come (apply_lost.h).
void NoteUnreadable() {
  if (MyReplicationSlot != nullptr) {
    NoteSpoolUnreadable(g_sender->peer, Delivered());
  }
}

// A new decoder may have put other files in the place of those that were read.
void FollowDecoder() {
  const int decoder = DecoderPid();
  if (decoder != g_sender->decoder && g_sender->offset == 0 && MyReplicationSlot != nullptr) {
    g_sender->decoder = decoder;
    g_sender->start = Max(g_sender->start, g_sender->complete);
    g_sender->located = false;
    g_sender->next = g_sender->batches.size();
  }
}

Status ReadBatches() {
  g_sender->batches.clear();
  if (!g_sender->located) {
    g_sender->chained = false;
    if (Status sought = g_sender->reader->SeekBehind(g_sender->start); !sought.ok()) {
      return sought;
    }
  }
  Result<std::vector<SpooledTransaction>> read = g_sender->reader->Read(kWhatIsThere, kReadBytes);
  g_sender->located = read.ok() || read.status().sqlstate() == kErrDamaged;
  if (!read.ok()) {
    return read.status();
  }
  g_sender->batches = std::move(read).value();
  return Status::Ok();
}

// The end of what can be read is the end of the spool only if the decoder has synced no more.
void ReadMore() {
  g_sender->next = 0;
  const XLogRecPtr spooled = SpooledPosition();  // first, as it moves on
  const bool damaged = pg::Boundary([]() -> Result<bool> {
    Status status = ReadBatches();
    const std::string& code = status.sqlstate();
    const bool known = code == kErrDamaged || code == kErrFileMissing || code == kErrSequenceGap;
    return status.ok() || known ? Result<bool>(code == kErrDamaged) : status;
  });
  if (g_sender->batches.empty()) {
    damaged || Delivered() < spooled ? NoteUnreadable() : NoteSpoolReadable();
  }
}

// Whether changes that the peer lacks should have come before this batch.
bool LeavesGap(const SpooledTransaction& batch) {
  const BatchHeader header = pg::Boundary([&] { return PeekBatch(batch.bytes); });
  if (header.to <= g_sender->start) {
    return false;
  }
  return Delivered() <
         (g_sender->chained ? header.from : pg::Boundary([&] { return WholeBehind(batch.bytes); }));
}

// False: a part was sent, and more are left.
bool SendBatch(const SpooledTransaction& batch) {
  BatchHeader header = pg::Boundary([&] { return PeekBatch(batch.bytes); });
  g_sender->chained = true;
  if (header.to <= g_sender->start) {
    return true;  // it has that
  }
  StringInfoData out;
  initStringInfo(&out);
  std::string_view bytes = batch.bytes;
  if (g_sender->in_parts && bytes.size() > kPartBytes) {
    pq_sendbyte(&out, 'p');
    pq_sendint64(&out, bytes.size());
    bytes = bytes.substr(g_sender->offset, kPartBytes);
  } else {
    pq_sendbyte(&out, 'b');
  }
  appendBinaryStringInfo(&out, bytes.data(), static_cast<int>(bytes.size()));
  pq_putmessage_noblock('d', out.data, static_cast<size_t>(out.len));
  pfree(out.data);
  g_sender->bytes += bytes.size();
  g_sender->offset = (g_sender->offset + bytes.size()) % batch.bytes.size();
  if (g_sender->offset != 0) {
    return false;
  }
  g_sender->sent = Max(g_sender->sent, header.to);
  if (!header.unfinished) {
    g_sender->complete = Max(g_sender->complete, header.to);
    NoteSpoolReadable();
  }
  for (StageLag* lag : {&g_sender->to_received, &g_sender->to_durable, &g_sender->to_applied}) {
    lag->NoteSent(header.to);
  }
  return true;
}

// 0 when nobody knows: of a site that is lost.
XLogRecPtr AppliedByAll() {
  PeerPosition peers[kMaxPeers];
  int count = MyReplicationSlot == nullptr ? 0 : PeerPositions(peers);
  XLogRecPtr applied = count == 0 ? 0 : peers[0].applied;
  for (int i = 1; i < count; ++i) {
    applied = Min(applied, peers[i].applied);
  }
  return applied;
}

void SayHowFarAllAre() {
  StringInfoData out;
  initStringInfo(&out);
  pq_sendbyte(&out, 'k');
  pq_sendint64(&out, AppliedByAll());
  pq_sendint64(&out, GetCurrentTimestamp());
  pq_putmessage_noblock('d', out.data, static_cast<size_t>(out.len));
  pfree(out.data);
}

// The peer could not tell a stalled decoder or spool from a site without writes.
void SendDecoderStall() {
  const char* reason = StallOf(StreamStage::kDecode, 0);
  reason = reason == nullptr ? SpoolStall() : reason;
  if (g_sender->decoder_stall == reason) {
    return;
  }
  pg::Boundary([&] { g_sender->decoder_stall = reason; });
  StringInfoData out;
  initStringInfo(&out);
  pq_sendstring(&out, kDecoderStallParameter);
  pq_sendstring(&out, reason);
  pq_putmessage_noblock('S', out.data, static_cast<size_t>(out.len));
  pfree(out.data);
}

void FlushWhatFits() {
  if (pq_flush_if_writable() != 0) {
    EndSession();
  }
}

// True: there may be more.
bool SendMore() {
  FollowDecoder();
  const bool reads = g_sender->next == g_sender->batches.size();
  if (reads) {
    ReadMore();
  }
  while (g_sender->next < g_sender->batches.size() && !pq_is_send_pending()) {
    if (LeavesGap(g_sender->batches[g_sender->next])) {
      NoteUnreadable();
      return false;
    }
    if (SendBatch(g_sender->batches[g_sender->next])) {
      ++g_sender->next;
    }
    FlushWhatFits();
  }
  // Whatever is written after this read wakes the process.
  bool all_sent = reads && g_sender->next == g_sender->batches.size();
  return !g_sender->batches.empty() && !(all_sent && g_sender->reader->caught_up());
}

void CheckPeerIsThere() {
  if (wal_sender_timeout > 0 && g_sender->since_heard.HasRun(wal_sender_timeout)) {
    ereport(COMMERROR,
            (errmsg("pgquorum: no message from another site within wal_sender_timeout")));
    EndSession();
  }
  if (!pq_is_send_pending() && g_sender->since_said.Lap(kLookMs)) {
    SayHowFarAllAre();
    SendDecoderStall();
    NoteStall(SpoolStall());  // the sender before this one may have exited late
  }
}

void Show() {
  const int64_t numbers[kSenderNumbers] = {static_cast<int64_t>(g_sender->sent),
                                           static_cast<int64_t>(g_sender->received),
                                           static_cast<int64_t>(g_sender->durable),
                                           static_cast<int64_t>(g_sender->bytes),
                                           g_sender->to_received.us(),
                                           g_sender->to_durable.us(),
                                           g_sender->to_applied.us()};
  ShowNumbers(kSenderMark, InvalidOid, numbers, kSenderNumbers);
}

void Stream() {
  WaitEvent event = {};
  bool look = true;
  while (true) {
    CHECK_FOR_INTERRUPTS();
    if (!TakeMessages()) {
      return;
    }
    FlushWhatFits();
    if (look && !pq_is_send_pending()) {
      look = SendMore();
    }
    CheckPeerIsThere();
    Show();
    bool pending = pq_is_send_pending();
    if (look && !pending) {
      continue;
    }
    ModifyWaitEvent(FeBeWaitSet, FeBeWaitSetSocketPos,
                    WL_SOCKET_READABLE | (pending ? WL_SOCKET_WRITEABLE : 0), nullptr);
    int woken = WaitEventSetWait(FeBeWaitSet, kLookMs, &event, 1, PG_WAIT_EXTENSION);
    if (woken != 0 && (event.events & WL_POSTMASTER_DEATH) != 0) {
      proc_exit(1);
    }
    if (woken == 0 || (event.events & WL_LATCH_SET) != 0) {
      ResetLatch(MyLatch);
      look = true;
    }
  }
}

void BeginCopy() {
  StringInfoData out;
  pq_beginmessage(&out, 'W');
  pq_sendbyte(&out, 0);
  pq_sendint16(&out, 0);
  pq_endmessage(&out);
  pq_flush();
}

void EndCopy() {
  pq_putemptymessage('c');
  pq_flush();
}

// A stream for days must not keep old rows from being removed.
void LeaveSnapshotBehind(FunctionCallInfo fcinfo) {
  auto* context = reinterpret_cast<CallContext*>(fcinfo->context);
  if (context == nullptr || !IsA(context, CallContext) || context->atomic) {
    ereport(ERROR, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
                    errmsg("changes cannot be sent inside a transaction block")));
  }
  SPI_connect_ext(SPI_OPT_NONATOMIC);
  SPI_commit();
  SPI_finish();
}

// The arguments of both procedures: version of the records, the site whose changes they are, the
// peer, from where on.
void Send(FunctionCallInfo fcinfo, bool forwards) {
  if (!has_privs_of_role(GetUserId(), get_role_oid("pgquorum_site", true))) {
    ereport(ERROR,
            (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
             errmsg("only a superuser or a member of pgquorum_site may take a site's changes")));
  }
  if (PG_GETARG_INT32(0) != kRecordVersion) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("unsupported replication protocol version %d", PG_GETARG_INT32(0)),
                    errdetail("This server writes version %d.", kRecordVersion),
                    errhint("Run the same version of pgquorum on all sites.")));
  }
  // The database's owner could otherwise make every stream time out.
  if (compat::FindSetting("wal_sender_timeout")->source == PGC_S_DATABASE) {
    SetConfigOption("wal_sender_timeout", "60s", PGC_USERSET, PGC_S_OVERRIDE);
  }
  auto site = static_cast<uint16_t>(PG_GETARG_INT32(1));
  Origin origin{SiteId(site), 1};
  XLogRecPtr start = PG_GETARG_LSN(3);
  LeaveSnapshotBehind(fcinfo);
  if (!forwards) {
    char name[NAMEDATALEN];
    PeerSlotName(static_cast<uint16_t>(PG_GETARG_INT32(2)), name);
    compat::AcquireSlot(name);
    BeginStreamStage(StreamStage::kSend, static_cast<uint16_t>(PG_GETARG_INT32(2)));
    ClearStall();
  }
  static char directory[MAXPGPATH];
  SpoolDirectory(forwards ? site : kOwnChanges, directory);
  pg::Boundary([&] {
    delete g_sender;  // of a call before this one that failed
    g_sender = new Sender;
    g_sender->reader = std::make_unique<SpoolReader>(PosixFileSystem(), directory,
                                                     SpoolIdentityOf(origin), origin, 1);
  });
  g_sender->start = start;
  g_sender->peer = static_cast<uint16_t>(PG_GETARG_INT32(2));
  NoteSpoolReadable();
  g_sender->in_parts = GetConfigOption(pinned::kBatchPartsSetting, true, false) != nullptr;
  g_sender->since_heard = g_sender->since_said = Stopwatch::Started();
  BeginCopy();
  SendDecoderStall();
  Stream();
  EndCopy();
  if (!forwards) {
    ReplicationSlotRelease();
  }
}

}  // namespace

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_send_changes) {
  pgquorum::replication::server::Send(fcinfo, false);
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_forward_changes) {
  pgquorum::replication::server::Send(fcinfo, true);
  PG_RETURN_VOID();
}

// What the senders say of themselves: process, sent, received, durable, bytes, and the lag of each
// stage in µs.
PGQUORUM_FUNCTION(pgquorum_senders) {
  using namespace pgquorum::replication::server;
  return ShownNumbersOfAll(fcinfo, kSenderMark, kSenderNumbers);
}
