// Rows without a key whose parents are missing. pgquorum_internal.displaced_row has their values
// and stamps, and for the table's history (keyless_table.h) they count as rows of the table. Plain
// memory of the current context; everything here may raise.
#pragma once

#include <array>

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/row_images.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

struct DisplacedKeyless {
  Oid table;
  // Stands for a key: the row's digest, and random bytes that tell equal rows apart.
  std::array<uint8_t, sizeof(keyless::Digest) + sizeof(uint64_t)> id;
  Stamp written;

  bytea* key() const;
};

// Not if the table is insert-only or referenced, or a site is outdated.
bool CanDisplaceKeyless(Oid table);
// Raises 23503 unless it can.
void DisplaceKeyless(const ApplyContext& context, Relation leaf, ItemPointer place,
                     const char* reason);

// Lists of DisplacedKeyless.
List* DisplacedWithValue(Oid table, const keyless::Digest& value);
List* AllDisplacedKeyless();

// An execution on the row's table or partition whose `remote` is the row. Raises 40001 if it is
// displaced no longer.
struct OpenKeyless {
  Relation leaf;
  Execution run;
  Stamp written;

  void Close();
};
OpenKeyless OpenDisplacedKeyless(Oid table, const bytea* key, LOCKMODE lock);

// Whether the active snapshot shows its parents, and no row with one of its unique values.
bool CanReturn(const DisplacedKeyless& row);
// In a transaction with its stamp.
void ReturnKeyless(const DisplacedKeyless& row);

}  // namespace pgquorum::replication::server
