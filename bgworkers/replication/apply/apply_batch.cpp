#include "bgworkers/replication/apply/apply_batch.h"

#include "base/large_buffer.h"
#include "multimaster/change/batch.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "port/pg_bswap.h"
#include "replication/origin.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_gang.h"
#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/apply/received.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// A batch may begin inside of a transaction that is in the tables: they took that one, and nothing
// behind it.
void BeginBatch() {
  if (g->in_transaction && !g->batch.continues) {
    GiveUpStream();  // the peer has begun it again
  }
  if (!g->in_transaction && g->batch.continues) {
    g->in_transaction = g->skipping = g->headless = true;
  }
  if (g->batch.from > g->taken) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                    errmsg("changes of site %u between %s and %s are missing", g->site,
                           LsnText(g->taken), LsnText(g->batch.from))));
  }
}

void EndBatch() {
  if (g->in_transaction != g->batch.unfinished) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("unexpected end of batch from site %u", g->site)));
  }
  if (g->batch.unfinished || g->batch.to <= g->taken) {
    return;
  }
  g->taken = g->batch.to;
  if (!HasGang()) {
    g->applied = g->taken;
    replorigin_session_advance(g->applied, InvalidXLogRecPtr);  // others' changes moved it on
  }
}

// Its size, then some of its bytes.
void TakePart(std::string_view message) {
  uint64_t size = 0;
  memcpy(&size, message.data(), sizeof(size));
  size = pg_ntoh64(size);
  message.remove_prefix(sizeof(size));
  if (size > kMaxBatchBytes || g->parts.size() + message.size() > size) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("a part of a batch from site %u exceeds the batch", g->site)));
  }
  pg::Boundary([&] {
    g->parts.reserve(size);
    g->parts += message;
  });
  if (g->parts.size() == size) {
    KeepReceived(g->parts);
    std::string().swap(g->parts);
  }
}

}  // namespace

void GiveUpStream() {
  GiveUpTransaction();
  if (HasGang()) {
    ForgetGiven();
  }
}

bool TakeBatch(std::string& bytes) {
  BatchHeader header = pg::Boundary([&] { return PeekBatch(bytes); });
  if (header.to <= g->taken && !g->in_transaction) {
    return true;
  }
  g->batch = pg::Boundary([&] { return g->codec.Decode(bytes, g->records); });
  ReleaseIfLarge(bytes);
  BeginBatch();
  g->rest = g->records;
  return ContinueBatch();
}

bool ContinueBatch() {
  std::string_view record;
  while (!HasGang() || GangTakesMore()) {
    if (!TakeFromBatch(g->rest, record)) {
      EndBatch();
      return true;
    }
    if (HasGang()) {
      GiveRecord(record);
    } else {
      TakeRecord(record);
    }
  }
  return false;
}

void TakeMessage(int length) {
  g->idle_seconds = length > 0 && g->message[0] == 'k' ? g->idle_seconds + 1 : 0;
  if (length > 0 && g->message[0] == 'b') {
    KeepReceived({g->message + 1, static_cast<std::size_t>(length - 1)});
  } else if (length > 1 + static_cast<int>(sizeof(uint64_t)) && g->message[0] == 'p') {
    TakePart({g->message + 1, static_cast<std::size_t>(length - 1)});
  } else if (length == 1 + 2 * sizeof(uint64_t) && g->message[0] == 'k') {
    uint64_t numbers[2] = {};
    memcpy(numbers, g->message + 1, sizeof(numbers));
    g->released = pg_ntoh64(numbers[0]);
    NoteClock(static_cast<TimestampTz>(pg_ntoh64(numbers[1])));
  } else {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("site %u sends an unknown message", g->site)));
  }
}

}  // namespace pgquorum::replication::server
