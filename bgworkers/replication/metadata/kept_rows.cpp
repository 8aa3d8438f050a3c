#include "bgworkers/replication/metadata/kept_rows.h"

#include "multimaster/crdt/tally.h"

extern "C" {
#include "access/genam.h"
#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "miscadmin.h"
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "extension/replication/capture/guard_kept.h"
#include "pgcommon/boundary.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

KeptRow ReadKept(const Entry& entry) {
  KeptRow kept = {};
  if (entry.tuple != nullptr) {
    kept.found = true;
    kept.place = entry.tuple->t_self;
    kept.author = HeapTupleHeaderGetRawXmin(entry.tuple->t_data);
    kept.writer = DatumGetTransactionId(entry.values[2]);
    kept.state = DatumGetByteaP(entry.values[3]);
  }
  return kept;
}

// One column of a row on its way into C++ memory.
struct Piece {
  bool is_null;
  bool merging;
  const char* data;
  std::size_t size;
};

Piece PieceOf(const TableRules& rules, Form_pg_attribute column, Datum value, bool texts) {
  Piece piece = {false, rules.Merges(column->attnum), nullptr, 0};
  if (piece.merging) {
    auto* bytes = reinterpret_cast<varlena*>(PG_DETOAST_DATUM_PACKED(value));
    piece.data = VARDATA_ANY(bytes);
    piece.size = VARSIZE_ANY_EXHDR(bytes);
  } else if (texts || rules.Counts(column->attnum)) {
    piece.data = pg::ExactText(column->atttypid, value);
    piece.size = strlen(piece.data);
  }
  piece.is_null = piece.data == nullptr;
  return piece;
}

}  // namespace

KeptRow FindKept(Oid relation, bytea* key, Snapshot snapshot) {
  return ReadKept(FindEntry(Catalogue::kRowState, relation, key, snapshot));
}

KeptRow LockKept(Oid relation, bytea* key) {
  KeptRow kept = FindKept(relation, key);
  while (kept.found && !LockEntry(Catalogue::kRowState, kept.place, LockWaitBlock)) {
    kept = FindKept(relation, key);
  }
  return kept;
}

void DropKept(const KeptRow& old) {
  Relation states = OpenCatalogue(Catalogue::kRowState, RowExclusiveLock);
  ItemPointerData place = old.place;
  CatalogTupleDelete(states, &place);
  table_close(states, NoLock);
  CommandCounterIncrement();
}

KeptScan BeginKeptScan(Oid relation, Snapshot snapshot) {
  return {ScanCatalogue(Catalogue::kRowState, relation, nullptr, snapshot), CurrentMemoryContext};
}

bool NextKept(const KeptScan& scan, bytea** key, KeptRow* kept) {
  MemoryContext rows = MemoryContextSwitchTo(scan.memory);
  HeapTuple tuple = scan.states.Next();
  MemoryContextSwitchTo(rows);
  if (!HeapTupleIsValid(tuple)) {
    return false;
  }
  Entry entry = CopyEntry(scan.states.table, tuple);
  *key = DatumGetByteaP(entry.values[1]);
  *kept = ReadKept(entry);
  return true;
}

void EndKeptScan(const KeptScan& scan) {
  scan.states.End();
}

void TakeKept(const KeptRow& kept, uint16_t own_site, const Stamp& own_transaction, Kept& out) {
  Stamp author = StampHere(StampOf(kept.author), own_site, own_transaction);
  pg::Boundary([&] {
    out = {kept.writer, author, std::string(VARDATA(kept.state), VARSIZE(kept.state) - VARHDRSZ)};
  });
}

void PutKept(const KeptRow& old, Oid relation, bytea* key, TransactionId writer,
             const std::string& state, bool settled) {
  auto* bytes = static_cast<bytea*>(palloc(VARHDRSZ + state.size()));
  SET_VARSIZE(bytes, VARHDRSZ + state.size());
  memcpy(VARDATA(bytes), state.data(), state.size());
  Datum values[] = {ObjectIdGetDatum(relation), PointerGetDatum(key), TransactionIdGetDatum(writer),
                    PointerGetDatum(bytes), BoolGetDatum(settled)};
  PutEntry(Catalogue::kRowState, relation, old.found ? &old.place : nullptr, values);
}

void TakeRow(const TableRules& rules, TupleDesc descriptor, const Datum* values, const bool* nulls,
             bool texts, TableRow& out) {
  int count = descriptor->natts;
  auto* pieces = static_cast<Piece*>(palloc(sizeof(Piece) * static_cast<Size>(count)));
  for (int i = 0; i < count; ++i) {
    Form_pg_attribute column = TupleDescAttr(descriptor, i);
    pieces[i] = !Travels(column) || nulls[i] ? Piece{true, false, nullptr, 0}
                                             : PieceOf(rules, column, values[i], texts);
  }
  pg::Boundary([&] {
    auto places = static_cast<std::size_t>(count);
    out.image.assign(places, Value::Null());
    out.merging.assign(rules.HasMergingValues() ? places : 0, {});
    for (std::size_t i = 0; i < places; ++i) {
      const Piece& piece = pieces[i];
      if (piece.merging) {
        out.merging[i].assign(piece.data, piece.size);
      } else if (!piece.is_null) {
        out.image[i] = Value::Of(std::string(piece.data, piece.size));
      }
      if (rules.Counts(static_cast<AttrNumber>(i + 1))) {
        out.merging[i] = crdt::kEmptyTally;
      }
    }
  });
  pfree(pieces);
}

void TakeStoredRow(const TableRules& rules, TupleTableSlot* row, uint16_t own_site,
                   const Stamp& own_transaction, TableRow& out) {
  out.writer = WriterOf(row);
  RowStamp written = StampOf(out.writer);
  out.stamp = StampHere(written, own_site, own_transaction);
  out.is_old = rules.counters != nullptr &&
               IsOfAnotherAge(ExecFetchSlotHeapTuple(row, false, nullptr), written);
  slot_getallattrs(row);
  TakeRow(rules, row->tts_tupleDescriptor, row->tts_values, row->tts_isnull, true, out);
}

}  // namespace pgquorum::replication::server
