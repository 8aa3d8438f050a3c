// Numbers that a process shows to others while it works, in the place that the server has for the
// progress of its commands.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

inline constexpr int kMaxShownNumbers = 8;

// `mark` says what they mean; they go with the transaction.
void ShowNumbers(int64_t mark, Oid about, const int64_t* numbers, int count);
// For a function that returns a set: process id, `about`, and the numbers of each process of this
// database that shows such ones.
Datum ShownNumbersOfAll(FunctionCallInfo fcinfo, int64_t mark, int count);

}  // namespace pgquorum::replication::server
