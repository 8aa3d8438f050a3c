#include "extension/sharding/table/table_requests.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/snapshot.h"
#include "extension/sharding/table/ddl.h"

extern "C" {
#include "utils/datum.h"
}

namespace pgquorum::sharding {

TableRequests::TableRequests(Relation relation, CommandId command)
    : relation_(relation), table_(TableOf(relation)), command_(command), codec_(relation->rd_att) {
  if (!table_.is_reference()) {
    hash_ = KeyHash(TupleDescAttr(relation->rd_att, table_.key - 1)->atttypid, table_.chunks);
  }
}

int TableRequests::GroupOf(TupleTableSlot* row) {
  if (table_.is_reference()) {
    return ActiveGroups().front();
  }
  bool is_null = false;
  const Datum key = slot_getattr(row, table_.key, &is_null);
  chunk_ = hash_.ChunkOf(key, is_null);
  if (!pinned_[static_cast<Size>(chunk_)]) {
    PinChunks(LockKind::kChunk, chunk_);
    pinned_.set(static_cast<Size>(chunk_));
  }
  return GroupOfChunk(chunk_);
}

RowVersion TableRequests::Read(const ItemPointerData& tid, TupleTableSlot* slot) {
  RowVersion version = KeptRow(tid);
  codec_.Read(version.row, slot);
  slot->tts_tableOid = relation_->rd_id;
  version.group = table_.is_reference() ? version.group : GroupOf(slot);
  return version;
}

RowVersion TableRequests::Locate(const ItemPointerData& tid, TupleTableSlot* successor) {
  if (table_.is_reference()) {
    return KeptRow(tid);
  }
  TupleTableSlot* old = MakeSingleTupleTableSlot(relation_->rd_att, &TTSOpsVirtual);
  const RowVersion version = Read(tid, old);
  if (successor != nullptr && !HasSameValue(old, successor, table_.key)) {
    Unsupported(psprintf("cannot change the distribution key \"%s\" of table \"%s\"",
                         NameStr(TupleDescAttr(relation_->rd_att, table_.key - 1)->attname),
                         RelationGetRelationName(relation_)),
                "Delete the row and insert it with the new key.");
  }
  ExecDropSingleTupleTableSlot(old);
  return version;
}

StringInfo TableRequests::Begin(Op op, int group, int chunk) const {
  RequireTransactionSnapshot(GroupSet::Of(group));
  StringInfo out = At(group).Queue(Access::kWrite);
  Put(out, op, table_.id, chunk, command_);
  // Two writers that reached the copies in different orders would deadlock.
  if (table_.is_reference() && group == ActiveGroups().front()) {
    SendFirst(group);
  }
  return out;
}

bool TableRequests::TakesBatches(int group) {
  RequireTransactionSnapshot(GroupSet::Of(group));
  return At(group).Supports(GroupLevel::kOperations);
}

GroupSet TableRequests::OtherCopies() const {
  return table_.is_reference() ? ActiveGroups() - GroupSet::Of(ActiveGroups().front()) : GroupSet();
}

bool HasSameValue(TupleTableSlot* one, TupleTableSlot* other, int column) {
  const FormData_pg_attribute* form = TupleDescAttr(one->tts_tupleDescriptor, column - 1);
  bool one_is_null = false;
  bool other_is_null = false;
  const Datum a = slot_getattr(one, column, &one_is_null);
  const Datum b = slot_getattr(other, column, &other_is_null);
  return one_is_null == other_is_null &&
         (one_is_null || datum_image_eq(a, b, form->attbyval, form->attlen));
}

}  // namespace pgquorum::sharding
