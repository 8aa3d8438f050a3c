#include "bgworkers/replication/metadata/knowledge.h"

#include <algorithm>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "multimaster/errors.h"

extern "C" {
#include "access/table.h"
#include "access/tableam.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "pgcommon/folds.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

KnownRow& Work() {
  static auto* const work = new KnownRow;
  return *work;
}

// Sites may have the columns in different places: between them they go by their names.
std::vector<int> PlacesByName(Relation relation) {
  TupleDesc descriptor = RelationGetDescr(relation);
  std::vector<int> places;
  for (int i = 0; i < descriptor->natts; ++i) {
    if (Travels(TupleDescAttr(descriptor, i))) {
      places.push_back(i);
    }
  }
  std::sort(places.begin(), places.end(), [&](int a, int b) {
    return strcmp(NameStr(TupleDescAttr(descriptor, a)->attname),
                  NameStr(TupleDescAttr(descriptor, b)->attname)) < 0;
  });
  return places;
}

Datum Export(Relation relation, const bytea* key, KnownRow& work) {
  static std::string bytes;
  pg::Boundary([&] {
    Rearrange(work.state, PlacesByName(relation));
    ByteWriter out;
    out.Bytes({VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key)});
    out.Raw(EncodeState(work.state));
    bytes = std::move(out).Take();
  });
  return PointerGetDatum(cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size())));
}

}  // namespace

TablePolicy PolicyShowing(const TableRules& rules, int columns, const TableRow* row) {
  TablePolicy policy = PolicyOf(rules, columns);
  policy.custom = [row](const CustomInput&) {
    return row == nullptr ? std::optional<Image>() : std::optional(row->image);
  };
  return policy;
}

void LoadKnowledge(Relation relation, const TableRules& rules, const Viewer& viewer,
                   const KeptRow& kept, TupleTableSlot* row, KnownRow& out) {
  TupleDesc descriptor = RelationGetDescr(relation);
  crdt_types::TakeFolds(out.folds);
  out.has_kept = kept.found;
  out.live = row != nullptr;
  if (kept.found) {
    TakeKept(kept, viewer.own_site, viewer.own_transaction, out.kept);
  }
  if (row != nullptr) {
    TakeStoredRow(rules, row, viewer.own_site, viewer.own_transaction, out.row);
  }
  pg::Boundary([&]() -> Status {
    TablePolicy policy = PolicyShowing(rules, descriptor->natts, out.row_or_null());
    Result<RowState> state =
        Load(out.kept_or_null(), out.row_or_null(), {policy, Stamp(), out.folds, StableLine()});
    if (!state.ok()) {
      return state.status();
    }
    out.state = std::move(state).value();
    return Status::Ok();
  });
}

bytea* TakeKnowledge(const char* data, std::size_t size, RowState& out) {
  std::string_view key;
  pg::Boundary([&]() -> Status {
    ByteReader in({data, size});
    key = in.Bytes(size);
    if (!in.ok()) {
      return Status::Error(kErrMalformedState,
                           "row metadata received from another site is corrupt");
    }
    Result<RowState> state = DecodeState(std::string_view(data, size).substr(4 + key.size()));
    if (!state.ok()) {
      return state.status();
    }
    out = std::move(state).value();
    return Status::Ok();
  });
  return cstring_to_text_with_len(key.data(), static_cast<int>(key.size()));
}

void TakePlaces(Relation relation, RowState& state) {
  pg::Boundary([&] {
    std::vector<int> from(static_cast<std::size_t>(RelationGetDescr(relation)->natts), -1);
    int next = 0;
    for (int place : PlacesByName(relation)) {
      from[static_cast<std::size_t>(place)] = next++;
    }
    Rearrange(state, from);
  });
}

}  // namespace pgquorum::replication::server

using namespace pgquorum::replication::server;  // lint: allow(using) C entry points

// Of a row that the caller's snapshot shows.
PGQUORUM_FUNCTION(pgquorum_row_knowledge) {
  Relation relation = table_open(PG_GETARG_OID(0), AccessShareLock);
  const TableRules& rules = RulesOf(relation);
  TupleTableSlot* row = table_slot_create(relation, nullptr);
  Snapshot snapshot = GetActiveSnapshot();
  auto* place = reinterpret_cast<ItemPointer>(PG_GETARG_POINTER(1));
  if (!table_tuple_fetch_row_version(relation, place, snapshot, row)) {
    ereport(ERROR, (errcode(ERRCODE_NO_DATA_FOUND),
                    errmsg("row not found in table \"%s\"", RelationGetRelationName(relation))));
  }
  slot_getallattrs(row);
  bytea* key = KeyBytes(relation, KeyOf(relation), row->tts_values);
  LoadKnowledge(relation, rules, {rules.own_site, {}}, FindKept(rules.root, key, snapshot), row,
                Work());
  Datum exported = Export(relation, key, Work());
  ExecDropSingleTupleTableSlot(row);
  table_close(relation, NoLock);
  return exported;
}

// Of a key that had no row when it was written down.
PGQUORUM_FUNCTION(pgquorum_kept_knowledge) {
  bytea* key = PG_GETARG_BYTEA_P(1);
  Relation relation = OpenLeaf(table_open(PG_GETARG_OID(0), AccessShareLock), key, AccessShareLock);
  if (relation == nullptr) {
    PG_RETURN_NULL();  // its partition has been dropped, with all that was in it
  }
  const TableRules& rules = RulesOf(relation);
  KeptRow kept = FindKept(rules.root, key, GetActiveSnapshot());
  if (!kept.found || kept.writer != InvalidTransactionId) {
    ereport(ERROR, (errcode(ERRCODE_NO_DATA_FOUND), errmsg("no row metadata found for this key")));
  }
  LoadKnowledge(relation, rules, {rules.own_site, {}}, kept, nullptr, Work());
  Datum exported = Export(relation, key, Work());
  table_close(relation, NoLock);
  return exported;
}
