#include "extension/sharding/shard/primary_snapshot.h"

#include "extension/sharding/coordinator.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
}

namespace pgquorum::sharding {
namespace {

constexpr long kReplayWaitMs = 1000;

void PutIds(StringInfo out, const TransactionId* ids, int count) {
  Put(out, count);
  for (int i = 0; i < count; ++i) {
    Put(out, ids[i]);
  }
}

int GetIds(StringInfo in, TransactionId*& ids) {
  const int count = GetBetween(in, 0, in->len / 4);
  ids = NewArray<TransactionId>(count);
  for (int i = 0; i < count; ++i) {
    ids[i] = Get<TransactionId>(in);
  }
  return count;
}

}  // namespace

bool PrimarySnapshot::CanExport(Snapshot snapshot) {
  return !RecoveryInProgress() && !TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
         !IsolationIsSerializable() && !snapshot->suboverflowed && !snapshot->takenDuringRecovery;
}

void PrimarySnapshot::Write(StringInfo out, Snapshot snapshot) {
  // Not the flush position: an asynchronous commit is visible before it is flushed.
  pq_sendint64(out, FlushInsertedWal());
  Put(out, GetWALInsertionTimeLine(), snapshot->xmin, snapshot->xmax);
  PutIds(out, snapshot->xip, static_cast<int>(snapshot->xcnt));
  PutIds(out, snapshot->subxip, snapshot->subxcnt);
}

PrimarySnapshot PrimarySnapshot::Read(StringInfo in) {
  if (!Preloaded().serves_primary()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only this cluster's primary may send a snapshot")));
  }
  const auto position = static_cast<XLogRecPtr>(pq_getmsgint64(in));
  const PrimarySnapshot read = {New<SnapshotData>(), Get<TimeLineID>(in)};
  SnapshotData& snapshot = *read.snapshot;
  snapshot.snapshot_type = SNAPSHOT_MVCC;
  snapshot.xmin = Get<TransactionId>(in);
  snapshot.xmax = Get<TransactionId>(in);
  snapshot.xcnt = static_cast<uint32>(GetIds(in, snapshot.xip));
  snapshot.subxcnt = GetIds(in, snapshot.subxip);
  for (const Stopwatch waited = Stopwatch::Started(); GetXLogReplayRecPtr(nullptr) < position;
       Nap(1)) {
    if (waited.HasRun(kReplayWaitMs)) {
      ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                      errmsg("this standby has not replayed the primary's snapshot")));
    }
  }
  read.RequireSameTimeline();
  return read;
}

void PrimarySnapshot::RequireSameTimeline() const {
  TimeLineID replayed = 0;
  GetXLogReplayRecPtr(&replayed);
  if (replayed != timeline || !RecoveryInProgress()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("this server does not follow the primary of the query")));
  }
}

}  // namespace pgquorum::sharding
