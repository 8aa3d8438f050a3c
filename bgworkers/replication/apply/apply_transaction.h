// A transaction of another site, record by record, into the tables here.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "multimaster/change/record.h"

#include "pgcommon/pg.h"

extern "C" {
#include "datatype/timestamp.h"
}

namespace pgquorum::replication::server {

// Into g->record; keeps what later records need.
void ReadRecord(std::string_view record);

// As it was described; raises for a row that comes out of turn.
const RelationRecord& TableOf(const RowRecord& row);

// Applies the next record of the peer's stream.
void TakeRecord(std::string_view record);

// What is stamped later than this site's clock waits: a write here that has seen it must be newer.
void AwaitClock(TimestampTz time);

// Nothing is left of the transaction that was being applied.
void GiveUpTransaction();

// After every error, once the transaction is given up. If its rows have caused the error, this
// decides how it is applied next (multimaster/conflict/apply_retries.h). True: in another way.
bool NoteApplyFailure(const Status& status);

// Whether it failed for what is in its rows, so that trying again is no use.
bool IsTheRowsFault(const std::string& sqlstate);

}  // namespace pgquorum::replication::server
