// All that a site knows of a row whose state is more than two stamps: for sites that join, for
// users who look at versions that nobody has decided about, and to forget what is over.
#pragma once

#include "multimaster/conflict/kept.h"

#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
#include "utils/rel.h"
}

#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

// In static memory of its user: what fills it may raise.
struct KnownRow {
  Kept kept;
  bool has_kept = false;
  TableRow row;
  bool live = false;
  RowState state;
  crdt::FoldTable folds;

  const Kept* kept_or_null() const { return has_kept ? &kept : nullptr; }
  const TableRow* row_or_null() const { return live ? &row : nullptr; }
};

// Whose stamps those are that rows do not tell: this site's, and this transaction's.
struct Viewer {
  uint16_t own_site;
  Stamp own_transaction;
};

// The table's rules, where the conflict function has said what its rows show.
TablePolicy PolicyShowing(const TableRules& rules, int columns, const TableRow* row);

// `row`: null when there is none. Texts are in the session's forms.
void LoadKnowledge(Relation relation, const TableRules& rules, const Viewer& viewer,
                   const KeptRow& kept, TupleTableSlot* row, KnownRow& out);

// What came from another site's pgquorum_internal.row_knowledge() or kept_knowledge(): the row's
// key, in the current memory context, and its state.
bytea* TakeKnowledge(const char* data, std::size_t size, RowState& out);
// Its columns then have the places that they have in this table.
void TakePlaces(Relation relation, RowState& state);

}  // namespace pgquorum::replication::server
