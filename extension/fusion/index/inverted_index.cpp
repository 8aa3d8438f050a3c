#include "cachefusion/index/index_builder.h"
#include "cachefusion/index/posting_cursor.h"

#include "extension/fusion/index/inverted_index.h"

#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/hash.h"
#include "access/heaptoast.h"
#include "access/toast_internals.h"
#include "common/hashfn.h"
#include "storage/predicate.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::size_t kKeyHeaderBytes = 4;

std::size_t ValueOffset(const FormData_pg_attribute* type) {
  return type->attalign == TYPALIGN_DOUBLE ? sizeof(double) : kKeyHeaderBytes;
}

// Whole, with a long header, and compressed where PostgreSQL's indexes would do that.
Datum StorableValue(Datum value, const FormData_pg_attribute* type) {
  varlena* plain = PG_DETOAST_DATUM(value);
  const bool compress =
      VARSIZE(plain) > TOAST_INDEX_TARGET &&
      (type->attstorage == TYPSTORAGE_EXTENDED || type->attstorage == TYPSTORAGE_MAIN);
  const Datum compressed =
      compress ? toast_compress_datum(PointerGetDatum(plain), type->attcompression) : 0;
  return compressed != 0 ? compressed : PointerGetDatum(plain);
}

bool IsHashIndex(Relation index) {
  return MethodOf(index)->builtin == HASH_AM_OID;
}

// The page number that stands for a key in predicate locks: its hash, above the numbers of leaves.
// None if equal keys may differ in their bytes.
std::optional<BlockNumber> LockPageOf(const GinState& state, const InvertedKey& key) {
  const Oid comparison = state.compareFn[key.column - 1].fn_oid;
  uint32 hash = 0;
  if (key.category != GIN_CAT_NORM_KEY) {
    hash = static_cast<uint8>(key.category);
  } else if (comparison == F_BTINT4CMP) {
    hash = hash_bytes_uint32(DatumGetUInt32(key.value));
  } else if (comparison == F_GIN_COMPARE_JSONB || comparison == F_GIN_CMP_TSLEXEME) {
    hash = DatumGetUInt32(DirectFunctionCall1(hashvarlena, key.value));
  } else {
    return std::nullopt;
  }
  return std::min(hash_combine(hash, key.column) | 1U << 31, MaxBlockNumber);
}

}  // namespace

std::string_view InvertedOrder::Encode(const InvertedKey& key) const {
  const auto* type = TupleDescAttr(state_.origTupdesc, key.column - 1);
  const bool has_value = key.category == GIN_CAT_NORM_KEY;
  const Datum value = has_value && type->attlen == -1 ? StorableValue(key.value, type) : key.value;
  const std::size_t length = has_value ? datumGetSize(value, type->attbyval, type->attlen) : 0;
  const std::size_t offset = ValueOffset(type);
  auto* bytes = static_cast<char*>(palloc0(offset + length));
  bytes[0] = static_cast<char>(key.column);
  bytes[1] = static_cast<char>(key.category);
  if (has_value && type->attbyval) {
    store_att_byval(bytes + offset, value, type->attlen);
  } else if (has_value) {
    memcpy(bytes + offset, DatumGetPointer(value), length);
  }
  return {bytes, offset + length};
}

InvertedKey InvertedOrder::Decode(std::string_view bytes) const {
  InvertedKey key = {static_cast<uint8_t>(bytes[0]), static_cast<GinNullCategory>(bytes[1]), 0};
  if (key.category == GIN_CAT_NORM_KEY) {
    const auto* type = TupleDescAttr(state_.origTupdesc, key.column - 1);
    key.value = fetch_att(bytes.data() + ValueOffset(type), type->attbyval, type->attlen);
  }
  return key;
}

int InvertedOrder::Compare(std::string_view search, std::string_view stored) {
  if (search[0] != stored[0]) {
    return search[0] - stored[0];
  }
  if (search[1] != GIN_CAT_NORM_KEY || stored[1] != GIN_CAT_NORM_KEY) {
    return static_cast<GinNullCategory>(search[1]) - static_cast<GinNullCategory>(stored[1]);
  }
  // The keys of hash codes, trigrams, jsonb and text search need neither a call nor its guard.
  const int column = search[0] - 1;
  FmgrInfo* function = &state_.compareFn[column];
  const char* left = search.data() + kKeyHeaderBytes;
  const char* right = stored.data() + kKeyHeaderBytes;
  if (function->fn_oid == F_BTINT4CMP && search.size() == kKeyHeaderBytes + sizeof(int32)) {
    const int32 a = *reinterpret_cast<const int32*>(left);
    const int32 b = *reinterpret_cast<const int32*>(right);
    return static_cast<int>(a > b) - static_cast<int>(a < b);
  }
  if ((function->fn_oid == F_GIN_COMPARE_JSONB || function->fn_oid == F_GIN_CMP_TSLEXEME) &&
      !VARATT_IS_COMPRESSED(left) && !VARATT_IS_COMPRESSED(right)) {
    return search.substr(kKeyHeaderBytes + VARHDRSZ)
        .compare(stored.substr(kKeyHeaderBytes + VARHDRSZ));
  }
  if (search == stored) {
    return 0;
  }
  int compared = 0;
  Status called = CallOperatorClass(engine_, [&] {
    compared = DatumGetInt32(FunctionCall2Coll(function, state_.supportCollation[column],
                                               Decode(search).value, Decode(stored).value));
  });
  return called.ok() ? compared : Fail(std::move(called));
}

InvertedIndex* InvertedIndex::Open(Relation index) {
  auto* state = static_cast<GinState*>(palloc0(sizeof(GinState)));
  if (IsHashIndex(index)) {
    state->index = index;
    state->origTupdesc = RelationGetDescr(index);
    fmgr_info(F_BTINT4CMP, &state->compareFn[0]);
  } else {
    initGinState(state, index);
  }
  return NewIn<InvertedIndex>(CurrentMemoryContext, Use(), *state);
}

InvertedIndex::InvertedIndex(Engine& engine, GinState& state)
    : engine_(engine),
      state_(state),
      order_(engine, state),
      marks_(state.index),
      tree_(engine.storage, SegmentOf(state.index), order_, engine.transactions) {
  tree_.Observe(&marks_);
  batch_.ginstate = &state_;
}

template <typename F>
void InvertedIndex::ForEachKey(const IndexedRow& row, F visit) {
  if (IsHashIndex(state_.index)) {
    if (!row.nulls[0]) {
      visit(
          {1, GIN_CAT_NORM_KEY, UInt32GetDatum(_hash_datum2hashkey(state_.index, row.values[0]))});
    }
    return;
  }
  for (int i = 0; i < state_.origTupdesc->natts; ++i) {
    const auto column = static_cast<OffsetNumber>(i + 1);
    int32 count = 0;
    GinNullCategory* categories = nullptr;
    const Datum* keys =
        ginExtractEntries(&state_, column, row.values[i], row.nulls[i], &count, &categories);
    for (int32 key = 0; key < count; ++key) {
      CHECK_FOR_INTERRUPTS();
      visit({column, categories[key], keys[key]});
    }
  }
}

void InvertedIndex::BeginBuild() {
  batch_memory_ = NewIndexContext();
  MemoryContext before = MemoryContextSwitchTo(batch_memory_);
  ginInitBA(&batch_);
  MemoryContextSwitchTo(before);
}

void InvertedIndex::AddToBuild(const IndexedRow& row) {
  ForEachKey(row, [&](InvertedKey key) {
    MemoryContext before = MemoryContextSwitchTo(batch_memory_);
    ginInsertBAEntries(&batch_, row.tid, key.column, &key.value, &key.category, 1);
    MemoryContextSwitchTo(before);
  });
  if (batch_.allocatedMemory / 1024 >= static_cast<Size>(maintenance_work_mem)) {
    WriteBatch();
  }
}

// The first batch fills pages; later ones are inserted, in the order of the tree.
void InvertedIndex::WriteBatch() {
  MemoryContext before = MemoryContextSwitchTo(batch_memory_);
  MemoryContext scratch = NewIndexContext();
  IndexBuilder* builder = nullptr;
  if (std::exchange(first_batch_, false)) {
    const uint64_t segment = SegmentOf(state_.index);
    const unsigned fill_factor = FillFactorOf(state_.index);
    builder = NewIn<IndexBuilder>(batch_memory_, engine_.storage, segment, order_, fill_factor);
    pg::Boundary([&] { return builder->Begin(); });
  }
  ginBeginBAScan(&batch_);
  InvertedKey key = {};
  uint32 count = 0;
  while (const ItemPointerData* rows =
             ginGetBAEntry(&batch_, &key.column, &key.value, &key.category, &count)) {
    WithScratch(scratch, [&] {
      const std::string_view bytes = order_.Encode(key);
      for (uint32 i = 0; i < count; ++i) {
        CHECK_FOR_INTERRUPTS();
        const IndexRow entry = {bytes, AddressOf(&rows[i]), {}};
        pg::Boundary([&]() -> Status {
          return builder != nullptr ? builder->Add(entry).status()
                                    : tree_.Insert(entry, Uniqueness::kNone, nullptr).status();
        });
      }
    });
  }
  if (builder != nullptr) {
    pg::Boundary([&] { return builder->Finish(); });
  }
  MemoryContextReset(batch_memory_);
  ginInitBA(&batch_);
  MemoryContextSwitchTo(before);
}

void InvertedIndex::Insert(const IndexedRow& row, bool new_keys) {
  ForEachKey(row, [&](const InvertedKey& key) {
    const IndexRow entry = {order_.Encode(key), AddressOf(row.tid), {}};
    const InsertOutcome outcome =
        pg::Boundary([&] { return tree_.Insert(entry, Uniqueness::kNone, nullptr); });
    if (new_keys && IsolationIsSerializable()) {
      AskReadersOfLeaf(state_.index, outcome.leaf);
      if (const std::optional<BlockNumber> page = LockPageOf(state_, key)) {
        AskReadersOfLeaf(state_.index, *page);
      }
    }
  });
}

Result<IndexReport> InvertedIndex::Check(const EntryVisitor& visit) {
  return CheckIndex(engine_.storage, SegmentOf(state_.index), order_, visit);
}

bool InvertedIndex::Covers(const IndexedRow& row, bool /*visited*/) {
  const uint64_t wanted = PackRow(AddressOf(row.tid));
  bool all = true;
  ForEachKey(row, [&](const InvertedKey& key) {
    const std::string_view bytes = order_.Encode(key);
    pg::Boundary([&] {
      PostingCursor cursor(tree_, bytes);
      Status loaded = cursor.Load(wanted);
      all = all && cursor.row() == wanted;
      return loaded;
    });
  });
  return all;
}

void InvertedIndex::BeginSearch(IndexScanDesc scan) {
  Announce(Use());
  compat::CountIndexSearch(scan);
  snapshot_ = scan->xs_snapshot;
  marks_.ReadFor(nullptr);
}

void InvertedIndex::MarkKey(const InvertedKey& key) {
  if (!IsolationIsSerializable()) {
    return;
  }
  if (const std::optional<BlockNumber> page = LockPageOf(state_, key)) {
    PredicateLockPage(state_.index, *page, snapshot_);
  } else {
    MarkLeaves();
  }
}

}  // namespace pgquorum::fusion::server
