// Existing rows that are published once more: each as a message in the log, for one slot.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
}

namespace pgquorum::replication::publication {

inline constexpr char kRowPrefix[] = "pgquorum published row";

// What precedes the row's bytes.
struct RowMessage {
  NameData slot;
  Oid table;
};

// The row of a message, in the caller's memory. Null when the message is too short for one.
HeapTuple RowOfMessage(const char* message, Size size, RowMessage* head);

}  // namespace pgquorum::replication::publication
