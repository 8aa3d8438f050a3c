#include "extension/sharding/table/heap_writes.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/table/foreign_keys.h"

extern "C" {
#include "access/heapam.h"
#include "access/visibilitymap.h"
#include "storage/buf_internals.h"
#include "storage/bufmgr.h"
#include "utils/hsearch.h"
#include "utils/snapmgr.h"
}

#include <bitset>

namespace pgquorum::sharding {
namespace {

constexpr int kCallsBeforeSearch = 2;  // so that short statements read no further page
constexpr int kMostHeapWrites = 8192;  // of a batch
constexpr int kMostIdlePages = 32;     // in a row; they cost about one round trip
constexpr BlockNumber kMostSearchedPages = 1 << 16;  // then they are forgotten
constexpr int kBuffersPerRoundTrip = 8192;           // that a sweep passes in that time

struct SearchedPage {
  BlockNumber block;
  CommandId begin;  // the commands whose writes were looked for
  CommandId end;
  CommandId settled_by;
  SubTransactionId subtransaction;
  std::bitset<MaxHeapTuplesPerPage + 1> settled;  // by offset
};

struct SearchedPages {
  Oid owner = InvalidOid;  // a trigger
  int trigger_depth = 0;
  CommandId queued_until = FirstCommandId;  // the last command that the latest call could foresee
  int calls = 0;                            // in a row, each of which the one before could foresee
  HTAB* pages = nullptr;

  const SearchedPage* Find(BlockNumber block, CommandId command) const {
    const auto* page = static_cast<SearchedPage*>(
        pages == nullptr ? nullptr : hash_search(pages, &block, HASH_FIND, nullptr));
    return page != nullptr && page->begin <= command && command < page->end &&
                   SubTransactionIsActive(page->subtransaction)
               ? page
               : nullptr;
  }

  SearchedPage& Enter(BlockNumber block) const {
    return *static_cast<SearchedPage*>(hash_search(pages, &block, HASH_ENTER, nullptr));
  }

  void MakeRoom() {
    if (pages == nullptr || hash_get_num_entries(pages) > kMostSearchedPages) {
      hash_destroy(std::exchange(pages, nullptr));
      HASHCTL sizes = {};
      sizes.keysize = sizeof(BlockNumber);
      sizes.entrysize = sizeof(SearchedPage);
      sizes.hcxt = TopTransactionContext;
      pages = hash_create("pgquorum searched pages", kMostIdlePages, &sizes,
                          HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
    }
  }
};

List* g_searched_pages = NIL;

class HeapSearch {
 public:
  explicit HeapSearch(const TriggerData& call)
      : call_(call),
        table_(call.tg_relation),
        of_child_(RI_FKey_trigger_type(call.tg_trigger->tgfoid) == RI_TRIGGER_FK),
        searched_(LatestBatch<SearchedPages>(g_searched_pages, call.tg_trigger->tgoid)) {}

  CommandId Run(SettleWrites settle) {
    const ItemPointerData& tid = call_.tg_trigslot->tts_tid;
    const BlockNumber block = ItemPointerGetBlockNumberNoCheck(&tid);
    WithPage(block, [&](Page page) { begin_ = WriterOf(page, block, tid.ip_posid); });
    if (begin_ != InvalidCommandId && searched_.Find(block, begin_) == nullptr && Repays()) {
      MemoryContext scratch = NewContext(CurrentMemoryContext);
      InContext(scratch, [&] { SettleFrom(block, settle); });
      MemoryContextDelete(scratch);
    }
    const SearchedPage* page = searched_.Find(block, begin_);
    return page != nullptr && page->settled[tid.ip_posid] ? page->settled_by : InvalidCommandId;
  }

 private:
  bool Repays() {
    searched_.calls = begin_ <= searched_.queued_until ? searched_.calls + 1 : 1;
    searched_.queued_until = of_child_ ? GetCurrentCommandId(false) : begin_;
    return searched_.calls > kCallsBeforeSearch;
  }

  template <typename F>
  void WithPage(BlockNumber block, F body) const {
    const Buffer buffer = ReadBuffer(table_, block);
    LockBuffer(buffer, BUFFER_LOCK_SHARE);
    body(BufferGetPage(buffer));
    UnlockReleaseBuffer(buffer);
  }

  // The transaction's command that has done to this version what the trigger fires for.
  CommandId WriterOf(Page page, BlockNumber block, OffsetNumber offset) const {
    ItemId item = PageGetItemId(page, offset);
    if (!ItemIdIsNormal(item)) {
      return InvalidCommandId;
    }
    auto* row = reinterpret_cast<HeapTupleHeader>(PageGetItem(page, item));
    if (TRIGGER_FIRED_BY_INSERT(call_.tg_event)) {
      return (row->t_infomask & HEAP_UPDATED) == 0 && IsOwn(row) ? HeapTupleHeaderGetCmin(row)
                                                                 : InvalidCommandId;
    }
    if ((row->t_infomask & HEAP_XMAX_INVALID) != 0 || HEAP_XMAX_IS_LOCKED_ONLY(row->t_infomask) ||
        !TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetUpdateXid(row)) ||
        HeapTupleHeaderIndicatesMovedPartitions(row)) {
      return InvalidCommandId;
    }
    const bool deleted =
        ItemPointerGetBlockNumberNoCheck(&row->t_ctid) == block && row->t_ctid.ip_posid == offset;
    return deleted == TRIGGER_FIRED_BY_DELETE(call_.tg_event) ? HeapTupleHeaderGetCmax(row)
                                                              : InvalidCommandId;
  }

  static bool IsOwn(HeapTupleHeader row) {
    return TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row));
  }

  // Null if the snapshot does not see it.
  TupleTableSlot* Fetch(ItemPointerData tid, Snapshot snapshot) const {
    return table_tuple_fetch_row_version(table_, &tid, snapshot, fetched_)
               ? ExecCopySlot(MakeSingleTupleTableSlot(columns_, &TTSOpsVirtual), fetched_)
               : nullptr;
  }

  // False if the trigger will pass it over.
  bool FetchRows(HeapWrite& write) const {
    ItemPointerData new_tid = write.tid;
    if (!TRIGGER_FIRED_BY_INSERT(call_.tg_event)) {
      write.old_row = Fetch(write.tid, SnapshotAny);
      // Nobody else changes the header of a version that this transaction has replaced.
      HeapTupleHeader old = ExecFetchSlotHeapTuple(fetched_, false, nullptr)->t_data;
      write.replaces_own = IsOwn(old);
      new_tid = old->t_ctid;
    }
    if (TRIGGER_FIRED_BY_DELETE(call_.tg_event)) {
      return true;
    }
    write.new_row = Fetch(new_tid, of_child_ ? SnapshotSelf : SnapshotAny);
    return write.new_row != nullptr;
  }

  // False if it has none.
  bool AddWritesOf(BlockNumber block) {
    List* found = NIL;
    WithPage(block, [&](Page page) {
      const auto last = static_cast<OffsetNumber>(PageGetMaxOffsetNumber(page));
      for (OffsetNumber offset = FirstOffsetNumber; offset <= last; ++offset) {
        if (const CommandId command = WriterOf(page, block, offset);
            begin_ <= command && command < end_) {
          const ItemPointerData tid = {
              {static_cast<uint16>(block >> 16), static_cast<uint16>(block)}, offset};
          found = lappend(found, &(*New<HeapWrite>() = {tid, command}));
        }
      }
    });
    blocks_ = lappend_oid(blocks_, block);
    for (HeapWrite* write : Each<HeapWrite>(found)) {
      writes_ = FetchRows(*write) ? lappend(writes_, write) : writes_;
    }
    return found != NIL;
  }

  bool GoesOn(int idle_pages) const {
    CHECK_FOR_INTERRUPTS();
    return idle_pages < kMostIdlePages && list_length(writes_) < kMostHeapWrites &&
           MemoryContextMemAllocated(CurrentMemoryContext, false) < Size{32} * kBatchBytes;
  }

  // Returns the first that it has not looked at.
  BlockNumber ReadFollowingPages(BlockNumber block, BlockNumber end) {
    Buffer map = InvalidBuffer;
    for (int idle = 0; block < end && GoesOn(idle); ++block) {
      if (!VM_ALL_VISIBLE(table_, block, &map)) {
        idle = searched_.Find(block, begin_) == nullptr && AddWritesOf(block) ? 0 : idle + 1;
      }
    }
    if (map != InvalidBuffer) {
      ReleaseBuffer(map);
    }
    return block;
  }

  // Reads the cached pages outside of [first, end) that have changed after the first. They are
  // chosen without locks, since a wrong one only costs time.
  void SweepBuffers(BlockNumber first, BlockNumber end, BlockNumber size) {
    const Buffer own = ReadBuffer(table_, first);
    const BufferTag file = GetBufferDescriptor(static_cast<uint32>(own - 1))->tag;
    const XLogRecPtr since = PageGetLSN(BufferGetPage(own));
    ReleaseBuffer(own);
    for (int i = 0, idle = 0; i < NBuffers; ++i) {
      const BufferTag& tag = GetBufferDescriptor(static_cast<uint32>(i))->tag;
      const BlockNumber block = *static_cast<const volatile BlockNumber*>(&tag.blockNum);
      if (memcmp(&tag, &file, offsetof(BufferTag, blockNum)) == 0 &&
          (block < first || block >= end) && block < size &&
          PageGetLSN(BufferGetPage(i + 1)) > since && searched_.Find(block, begin_) == nullptr) {
        idle = AddWritesOf(block) ? 0 : idle + 1;
        if (!GoesOn(idle)) {
          return;
        }
      }
    }
  }

  // Whenever the searches since the last sweep have cost as much.
  bool SweepRepays() const {
    return (searched_.calls - kCallsBeforeSearch) % (2 + NBuffers / kBuffersPerRoundTrip) == 0 &&
           RelationNeedsWAL(table_) && GoesOn(0);
  }

  void ReadPages(BlockNumber first) {
    columns_ = CreateTupleDescCopy(table_->rd_att);
    fetched_ = table_slot_create(table_, nullptr);
    const BlockNumber size = RelationGetNumberOfBlocks(table_);
    const BlockNumber end =
        ReadFollowingPages(first, first + Min(size - first, kMostSearchedPages));
    if (SweepRepays()) {
      SweepBuffers(first, end, size);
    }
    ExecDropSingleTupleTableSlot(fetched_);
  }

  void SettleFrom(BlockNumber first, SettleWrites settle) {
    CommandCounterIncrement();  // a later row that gets a settled one's tid is beyond end_
    end_ = of_child_ ? GetCurrentCommandId(false) : begin_ + 1;
    ReadPages(first);
    if (writes_ != NIL) {
      settle(call_, writes_);
    }
    searched_.MakeRoom();
    for (int i = 0; i < list_length(blocks_); ++i) {
      const BlockNumber block = list_nth_oid(blocks_, i);
      searched_.Enter(block) = {
          block, begin_, end_, GetCurrentCommandId(false), GetCurrentSubTransactionId(), {}};
    }
    for (const HeapWrite* write : Each<HeapWrite>(writes_)) {
      searched_.Enter(ItemPointerGetBlockNumberNoCheck(&write->tid)).settled[write->tid.ip_posid] =
          write->settled;
    }
  }

  const TriggerData& call_;
  Relation table_;
  bool of_child_;
  SearchedPages& searched_;
  CommandId begin_ = InvalidCommandId;
  CommandId end_ = InvalidCommandId;
  TupleDesc columns_ = nullptr;
  TupleTableSlot* fetched_ = nullptr;
  List* blocks_ = NIL;
  List* writes_ = NIL;
};

}  // namespace

CommandId SettleHeapWrite(const TriggerData& call, SettleWrites settle) {
  const Oid other = call.tg_trigger->tgconstrrelid;
  const bool applies = call.tg_relation->rd_tableam == GetHeapamTableAmRoutine() &&
                       (FindTable(other) || list_member_oid(PartitionedRelations(), other));
  return applies ? HeapSearch(call).Run(settle) : InvalidCommandId;
}

void ForgetHeapWrites() {
  g_searched_pages = NIL;
}

}  // namespace pgquorum::sharding
