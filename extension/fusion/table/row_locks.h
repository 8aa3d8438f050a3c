// Waiting for rows.
//
// Who holds a row is named on its page, and who waits for him waits for the lock on his word
// (transaction.h). Those who wait for one row stand in line: each holds PostgreSQL's own lock on
// the row, in the mode of what he wants, while he waits, and nobody longer than that.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "extension/fusion/engine/transaction.h"

extern "C" {
#include "access/tableam.h"
#include "utils/rel.h"
}

namespace pgquorum::fusion::server {

// One change or lock of a row, which may have to wait several times. Done() afterwards, whatever
// came of it; an error gives the place up by itself.
class RowWait {
 public:
  RowWait(Relation rel, RowAddress at, RowLock lock) : rel_(rel), at_(at), lock_(lock) {}

  // Waits for what `touch` names, which is kWait; the caller tries again. False: it would have to
  // wait and patience is none. Raises.
  bool Wait(const Touch& touch, Patience patience);
  void Done();

 private:
  Relation rel_;
  RowAddress at_;
  RowLock lock_;
  bool in_line_ = false;
};

// PostgreSQL's answer for a touch that is neither kOk nor to be waited for.
TM_Result FailAs(Engine& engine, Relation rel, RowAddress at, const Touch& touch,
                 TM_FailureData* failure);

}  // namespace pgquorum::fusion::server
