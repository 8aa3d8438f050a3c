// A transaction of another site, record by record, into the tables here.
#pragma once

#include <string>
#include <string_view>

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

// Whether it failed for what is in its rows, so that trying again is no use.
bool IsTheRowsFault(const std::string& sqlstate);

}  // namespace pgquorum::replication::server
