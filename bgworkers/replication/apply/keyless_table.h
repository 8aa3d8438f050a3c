// A table without a key as multimaster/keyless/history.h sees it: its facts are read from the rows
// and the history, and a repair is written to both. For apply workers, in a transaction.
#pragma once

#include <map>
#include <vector>

#include "multimaster/keyless/history.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/displaced_keyless.h"
#include "bgworkers/replication/metadata/row_history.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// It owns memory, so it must be static: an error jumps over frames.
class KeylessTable {
 public:
  void Reset(Oid table, const ApplyContext& context);

  // Makes a value one of those that are read. Its texts must stay until the next Reset().
  void Add(const RowImage& image);
  void Add(const HistoryEntry& stored);
  bool Has(const keyless::Digest& value) const { return images_.contains(value); }
  bool empty() const { return images_.empty(); }

  // Until the transaction ends. Replaying needs it; readers go on.
  void LockOutWriters() const;
  // Reads the entries of the added values and of those that are linked to them.
  void ReadEntries(const Stamp& since);
  // Then their rows.
  void ReadRows();
  const keyless::Facts& facts() const { return facts_; }

  // For a change that needs no replay. False: no row is there that it may take.
  bool ApplyDirectly(const keyless::Change& change);

  // The parts of a repair. `as_update`: one delete and one insert are done as an update.
  void WriteRows(const keyless::Repair& repair, bool as_update);
  void Delete(const keyless::Row& row);
  void Insert(const keyless::Digest& value);
  void WriteEntries(const keyless::Repair& repair);

  // Of the last row that was written. Those of the others are queued.
  const ReferenceChecks& checks() const { return checks_; }
  RowTexts TextsOf(const keyless::Digest& value) const;

 private:
  struct Place {
    Oid leaf;  // invalid: it is displaced
    ItemPointerData row;
    DisplacedKeyless displaced = {};
  };

  Relation OpenLeafOf(const keyless::Digest& value) const;
  void Fill(Relation relation, const keyless::Digest& value, TupleTableSlot* slot) const;
  void ReadRowsIn(Relation leaf, const keyless::Digest& value, keyless::ValueFacts& known);
  void ReadDisplacedRows(const keyless::Digest& value, keyless::ValueFacts& known);
  void Write(const Place* old, const keyless::Digest* value);
  void WriteIn(Relation leaf, const Place* old, const keyless::Digest* value);
  void Put(const keyless::Entry& entry) const;

  Oid table_ = InvalidOid;
  ApplyContext context_ = {};
  std::map<keyless::Digest, Datum> images_;
  keyless::Facts facts_;
  std::vector<keyless::Digest> unread_;
  std::vector<Place> places_;  // keyless::Row::place is an index
  ReferenceChecks checks_ = {};
};

}  // namespace pgquorum::replication::server
