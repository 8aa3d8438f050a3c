// A process that applies some of the transactions that a peer's worker hands out (apply_gang.h).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
#include "storage/shm_toc.h"
}

namespace pgquorum::replication::server {

// In a gang's shared memory: its Turns, and a queue for each applier from kFirstQueue on.
inline constexpr uint64_t kGangMagic = 0x7067716761'6e67;
inline constexpr uint64_t kTurnsKey = 0;
inline constexpr uint64_t kFirstQueue = 1;

// What the worker tells its appliers when they start, in bgw_extra.
struct MemberStart {
  Oid database;  // first, as with all workers of a database
  uint16_t site;
  uint16_t own_site;
  uint16_t place;
  RepOriginId origin;
};

// In front of each transaction in a queue; its records follow as in a batch.
struct Order {
  uint64_t number;
  uint64_t after;  // run it when that one has committed
};

[[noreturn]] void RunApplier(Datum segment);

}  // namespace pgquorum::replication::server
