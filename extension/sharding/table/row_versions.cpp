#include "extension/sharding/table/row_versions.h"

#include "extension/sharding/record_file.h"

namespace pgquorum::sharding {
namespace {

// Below the offsets that have a special meaning.
constexpr int64 kOffsets = 1 << 15;

RecordFile* g_kept_rows = nullptr;

}  // namespace

ItemPointerData KeepRow(const RowVersion& version) {
  if (g_kept_rows == nullptr) {
    InContext(TopTransactionContext, [] { g_kept_rows = New<RecordFile>(); });
  }
  StringInfoData record;
  initStringInfo(&record);
  Put(&record, version.group);
  PutTid(&record, version.tid);
  PutBytes(&record, version.row);
  Put(&record, version.lock, version.read_by, version.origin, version.written_to,
      version.written_by, version.replaces >> 32, version.replaces, version.subtransaction);
  const int64 position = g_kept_rows->Append(BytesOf(record));
  pfree(record.data);
  const int64 block = position / kOffsets;
  return {{static_cast<uint16>(block >> 16), static_cast<uint16>(block)},
          static_cast<OffsetNumber>(position % kOffsets + 1)};
}

RowVersion KeptRow(const ItemPointerData& tid) {
  if (g_kept_rows == nullptr || tid.ip_posid == InvalidOffsetNumber ||
      ItemPointerGetBlockNumberNoCheck(&tid) == InvalidBlockNumber) {
    elog(ERROR, "the transaction has not read this row of a distributed table");
  }
  int64 position = PositionOf(tid);
  return ReadKeptRow(position, makeStringInfo());
}

int64 PositionOf(const ItemPointerData& tid) {
  return ItemPointerGetBlockNumberNoCheck(&tid) * kOffsets + tid.ip_posid - 1;
}

int64 EndOfKeptRows() {
  return g_kept_rows == nullptr ? 0 : g_kept_rows->end();
}

RowVersion ReadKeptRow(int64& position, StringInfo buffer) {
  resetStringInfo(buffer);
  position = g_kept_rows->Read(position, buffer);
  return {Get(buffer),
          GetTid(buffer),
          GetBytes(buffer),
          Get(buffer),
          Get<CommandId>(buffer),
          Get<RowOrigin>(buffer),
          Get<Oid>(buffer),
          Get<CommandId>(buffer),
          pq_getmsgint64(buffer),
          Get<SubTransactionId>(buffer)};
}

void ForgetRows(bool commits) {
  if (RecordFile* rows = std::exchange(g_kept_rows, nullptr); rows != nullptr && commits) {
    rows->Clear();
  }
}

}  // namespace pgquorum::sharding
