// PostgreSQL has no hook for the end of a client's statement, but its start time identifies it. So
// a statement is counted when the next one has done work, or when its transaction ends.
#include "pgcommon/stats_memory.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/timestamp.h"
}

#include "extension/member/query_latency.h"

namespace pgquorum::member::query_latency {
namespace {

TimestampTz g_statement = 0;
// The time to be counted. A statement that commits several times counts once for each transaction.
TimestampTz g_from = 0;
TimestampTz g_until = 0;  // 0: there is none

[[gnu::noinline]] shared::LatencyShard& OwnShard() {
  auto& shards = shmem::AttachStats()->latency;
  return shards[static_cast<std::size_t>(MyProcPid) % shards.size()];
}

void Count() {
  if (g_until == 0) {
    return;
  }
  // The time of day may have been set back.
  const auto duration_us = static_cast<uint64_t>(Max(g_until - g_from, 1));
  static shared::LatencyShard& shard = OwnShard();
  shard.buckets[stats::LatencyBucket(duration_us)].fetch_add(1, std::memory_order_relaxed);
  shard.sum_us.fetch_add(duration_us, std::memory_order_relaxed);
  g_from = g_until;
  g_until = 0;
}

}  // namespace

void NoteWork() {
  if (MyBackendType != B_BACKEND) {
    return;
  }
  if (const TimestampTz statement = GetCurrentStatementStartTimestamp(); statement != g_statement) {
    Count();
    g_statement = g_from = statement;
  }
  g_until = GetCurrentTimestamp();
}

void EndTransaction(bool committed) {
  // An abort may come long after the statement, and a backend also commits by itself while idle.
  if (committed && g_until != 0) {
    NoteWork();
  }
  Count();
}

}  // namespace pgquorum::member::query_latency
