#include "bgworkers/replication/apply/row_search.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <map>
#include <utility>
#include <vector>

extern "C" {
#include "access/htup_details.h"
#include "access/stratnum.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

// What one transaction knows of a table or partition.
struct LeafSearches {
  // A hash table with chains. A link is a node's number from 1 on, or 0 at a chain's end.
  struct Node {
    uint32_t hash;
    uint32_t next;
    ItemPointerData place;
  };
  std::deque<Node> nodes;
  std::vector<uint32_t> chains;  // empty: there is no map
  uint64_t visited = 0;          // rows and index entries, without a map

  static uint32_t HashOf(const keyless::Digest& digest) {
    uint32_t hash = 0;
    memcpy(&hash, digest.data(), sizeof(hash));
    return hash;
  }

  void Add(const keyless::Digest& digest, ItemPointerData place) {
    nodes.push_back({HashOf(digest), 0, place});
    std::size_t first = nodes.size() - 1;
    if (nodes.size() > 2 * chains.size()) {
      chains.assign(nodes.size(), 0);
      first = 0;
    }
    for (std::size_t i = first; i < nodes.size(); ++i) {
      nodes[i].next =
          std::exchange(chains[nodes[i].hash % chains.size()], static_cast<uint32_t>(i + 1));
    }
  }
};

namespace {

constexpr uint64_t kRowsOfAPage = 50;
// Making a map prints every row, where a scan mostly compares one column.
constexpr uint64_t kScansForAMap = 8;

std::map<Oid, LeafSearches>& SearchesByLeaf() {
  static auto* const searches = new std::map<Oid, LeafSearches>;
  return *searches;
}

// What is known holds while the transaction or subtransaction that last used it has neither ended
// nor been rolled back, which brings back rows that a map has dropped.
void ForgetStaleSearches() {
  static TransactionId last_user = InvalidTransactionId;
  if (!TransactionIdIsCurrentTransactionId(std::exchange(last_user, GetCurrentTransactionId()))) {
    ForgetRowMaps();
  }
}

LeafSearches* SearchesOf(Relation leaf) {
  ForgetStaleSearches();
  LeafSearches* searches = nullptr;
  pg::Boundary([&] { searches = &SearchesByLeaf()[RelationGetRelid(leaf)]; });
  return searches;
}

void MapRows(Relation leaf, RowPrinter& printer, TupleTableSlot* row, LeafSearches& searches) {
  pg::Boundary([&] { searches.chains.assign(1, 0); });
  TableScanDesc scan = table_beginscan(leaf, GetActiveSnapshot(), 0, nullptr);
  while (table_scan_getnextslot(scan, ForwardScanDirection, row)) {
    CHECK_FOR_INTERRUPTS();
    NoteProgress();
    const keyless::Digest digest = printer.DigestOfRow(row);
    pg::Boundary([&] { searches.Add(digest, row->tts_tid); });
  }
  table_endscan(scan);
}

// Compares the columns whose values have the same text only if they have the same bytes.
bool MayBeEqual(TupleTableSlot* wanted, TupleTableSlot* found) {
  constexpr Oid kTypes[] = {BOOLOID, INT2OID,      INT4OID, INT8OID,    TIMESTAMPTZOID,
                            DATEOID, TIMESTAMPOID, TEXTOID, VARCHAROID, UUIDOID};
  for (int i = 0; i < wanted->tts_tupleDescriptor->natts; ++i) {
    const Oid type = TupleDescAttr(wanted->tts_tupleDescriptor, i)->atttypid;
    if (std::ranges::count(kTypes, type) > 0) {
      slot_getsomeattrs(found, i + 1);
      if (!SameValue(wanted, found, static_cast<std::size_t>(i))) {
        return false;
      }
    }
  }
  return true;
}

// How many of its first columns a row can be looked up by.
int SearchableColumns(Relation leaf, Relation index) {
  const bool usable = index->rd_rel->relam == BTREE_AM_OID && index->rd_index->indisvalid &&
                      heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, nullptr);
  int count = 0;
  for (; usable && count < index->rd_index->indnkeyatts; ++count) {
    const AttrNumber column = index->rd_index->indkey.values[count];
    if (column <= 0 || !Travels(TupleDescAttr(RelationGetDescr(leaf), column - 1))) {
      break;
    }
  }
  return count;
}

// A unique one, or else that with the most columns. InvalidOid: none helps.
Oid BestIndexOf(Relation leaf) {
  Oid best = InvalidOid;
  int best_rank = 0;
  ListCell* cell = nullptr;
  foreach (cell, RelationGetIndexList(leaf)) {
    Relation index = index_open(lfirst_oid(cell), RowExclusiveLock);
    const int count = SearchableColumns(leaf, index);
    const bool unique = index->rd_index->indisunique && count == index->rd_index->indnkeyatts;
    if (const int rank = unique ? INDEX_MAX_KEYS + count : count; rank > best_rank) {
      best = lfirst_oid(cell);
      best_rank = rank;
    }
    index_close(index, NoLock);
  }
  return best;
}

}  // namespace

RowSearch::RowSearch(Relation leaf, const keyless::Digest& digest, TupleTableSlot* wanted,
                     TupleTableSlot* found)
    : leaf_(leaf),
      digest_(digest),
      wanted_(wanted),
      found_(found),
      printer_(leaf),
      searches_(SearchesOf(leaf)) {
  if (searches_->chains.empty() &&
      (wanted == nullptr ||
       (searches_->visited > 0 &&
        searches_->visited > kScansForAMap * kRowsOfAPage * RelationGetNumberOfBlocks(leaf)))) {
    MapRows(leaf, printer_, found, *searches_);
  }
  if (!searches_->chains.empty()) {
    link_ = &searches_->chains[LeafSearches::HashOf(digest) % searches_->chains.size()];
    return;
  }
  BeginIndexScan();
  if (index_scan_ == nullptr) {
    table_scan_ = table_beginscan_strat(leaf, GetActiveSnapshot(), 0, nullptr, true, false);
  }
}

void RowSearch::BeginIndexScan() {
  const Oid best = BestIndexOf(leaf_);
  if (!OidIsValid(best)) {
    return;
  }
  Relation index = index_open(best, NoLock);
  const int count = SearchableColumns(leaf_, index);
  ScanKeyData keys[INDEX_MAX_KEYS];
  for (int i = 0; i < count; ++i) {
    const int place = index->rd_index->indkey.values[i] - 1;
    const Oid type = index->rd_opcintype[i];
    const Oid equal = get_opfamily_member(index->rd_opfamily[i], type, type, BTEqualStrategyNumber);
    ScanKeyEntryInitialize(&keys[i], wanted_->tts_isnull[place] ? SK_ISNULL | SK_SEARCHNULL : 0,
                           static_cast<AttrNumber>(i + 1), BTEqualStrategyNumber, InvalidOid,
                           index->rd_indcollation[i], get_opcode(equal),
                           wanted_->tts_values[place]);
  }
  index_scan_ = compat::BeginIndexScan(leaf_, index, GetActiveSnapshot(), count);
  index_rescan(index_scan_, keys, count, nullptr, 0);
}

bool RowSearch::NextMapped() {
  while (*link_ != 0) {
    LeafSearches::Node& node = searches_->nodes[*link_ - 1];
    const bool candidate = node.hash == LeafSearches::HashOf(digest_);
    if (candidate &&
        !table_tuple_fetch_row_version(leaf_, &node.place, GetActiveSnapshot(), found_)) {
      *link_ = node.next;  // or each of many equal rows would pass those that went before it
      continue;
    }
    link_ = &node.next;
    if (candidate) {
      return true;
    }
  }
  return false;
}

bool RowSearch::NextCandidate() {
  CHECK_FOR_INTERRUPTS();
  if (link_ != nullptr) {
    return NextMapped();
  }
  if (table_scan_ != nullptr) {
    return table_scan_getnextslot(table_scan_, ForwardScanDirection, found_);
  }
  while (index_getnext_tid(index_scan_, ForwardScanDirection) != nullptr) {
    ++searches_->visited;
    if (index_fetch_heap(index_scan_, found_)) {
      return true;
    }
  }
  return false;
}

bool RowSearch::Next() {
  while (NextCandidate()) {
    if ((wanted_ == nullptr || MayBeEqual(wanted_, found_)) &&
        printer_.DigestOfRow(found_) == digest_) {
      return true;
    }
  }
  ExecClearTuple(found_);
  return false;
}

void RowSearch::End() {
  if (table_scan_ != nullptr) {  // by pages: it has passed deleted rows too
    searches_->visited +=
        kRowsOfAPage * (TTS_EMPTY(found_) ? RelationGetNumberOfBlocks(leaf_)
                                          : ItemPointerGetBlockNumber(&found_->tts_tid) + 1);
    table_endscan(table_scan_);
  }
  if (index_scan_ != nullptr) {
    Relation index = index_scan_->indexRelation;
    index_endscan(index_scan_);
    index_close(index, NoLock);
  }
  printer_.End();
}

void NoteWrittenRow(Relation leaf, TupleTableSlot* row) {
  ForgetStaleSearches();
  const auto found = SearchesByLeaf().find(RelationGetRelid(leaf));
  if (found != SearchesByLeaf().end() && !found->second.chains.empty()) {
    const keyless::Digest digest = ImageOf(leaf, row).digest;
    pg::Boundary([&] { found->second.Add(digest, row->tts_tid); });
  }
}

void ForgetRowMaps() {
  SearchesByLeaf().clear();
}

}  // namespace pgquorum::replication::server
