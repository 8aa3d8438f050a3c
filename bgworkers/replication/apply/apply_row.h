// One row of another site's transaction, decided and done to the table. Runs inside a transaction
// that carries the other site's stamp.
#pragma once

#include "multimaster/change/record.h"

#include "pgcommon/pg.h"

#include "bgworkers/replication/apply/apply_references.h"

namespace pgquorum::replication::server {

// What happens to a row that does not go with others (displaced_rows.h): a unique value that two
// have, a reference to a row that is not there.
enum class Discord : uint8_t {
  kRaise,   // the error goes to the caller
  kSettle,  // the one that has to leaves its table; a reference to nothing raises 23503
  kYield,   // this row leaves, whatever is there
};

struct ApplyContext {
  uint16_t own_site;
  Stamp stamp;           // of the transaction
  bool copied = false;   // by a copy of rows, which does not say what its writer had seen
  bool retried = false;  // a dead letter: later statements of its transaction have failed as well
  Discord discord = Discord::kRaise;
  const char* reason = nullptr;  // for kYield
  // The row, if it has a large value and the caller can do without its texts afterwards.
  RowRecord* disposable = nullptr;
  bool initial = false;  // the first copy of the table
  bool planned = false;  // by ChooseRows(), which has weighed the restricted references
};

struct RowOutcome {
  bool conflict;
  ReferenceChecks checks;  // the caller says when
};

// Raises what the statement raises: the caller decides whether the transaction is tried again, or
// the row becomes a dead letter.
RowOutcome ApplyRow(const ApplyContext& context, const RelationRecord& remote,
                    const RowRecord& row);

}  // namespace pgquorum::replication::server
