// Reads the displaced and adjusted rows of a database, and the rows that they compete with or
// depend on, in the form that multimaster/conflict/row_choice.h decides about. No row is locked.
#pragma once

#include <vector>

#include "multimaster/conflict/row_choice.h"

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// So many displaced and adjusted rows are read at a time, and so many ancestors beyond them.
inline constexpr uint64_t kMaxContested = 50'000;

struct ContestedRow {
  Oid table = InvalidOid;                       // invalid: it has no key, and never leaves
  TransactionId writer = InvalidTransactionId;  // of the version that is shown
  bool deleted = false;                         // only its entries are left
  bool deleted_with_parent = false;  // displaced for a parent that is gone, ON DELETE CASCADE
  bool wrongly_cleared = false;      // it shows an action that no longer applies
};

struct RowContest {
  std::vector<Contender> contenders;
  std::vector<ContestedRow> rows;  // the same ones
  bool has_more = false;           // beyond kMaxContested
  bool skipped = false;            // some row could not be read
};

// For a transaction that locks tables in no order: it fails before another would find a deadlock.
void GiveWayToMigrations();

// Skips `offset` displaced and adjusted rows. Needs SPI and an active snapshot. Raises, with 55P03
// rather than wait long for a table's lock. Valid until the next call.
const RowContest& ReadContest(uint16_t own_site, uint64_t offset);

// In the current memory context.
bytea* KeyOfContender(const Contender& contender);

}  // namespace pgquorum::replication::server
