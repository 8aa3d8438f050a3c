// The order in which several processes commit one site's transactions: that in which they were
// committed there. Each transaction has a number; it commits when the one before it has.
//
// In shared memory, for the worker that hands transactions out and for the appliers (apply_gang.h).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
#include "port/atomics.h"
#include "storage/spin.h"
}

struct PGPROC;

namespace pgquorum::replication::server {

inline constexpr int kMaxAppliers = 16;
inline constexpr std::size_t kTroubleBytes = 512;

struct Turns {
  pg_atomic_uint64 committed;     // number of the newest one that has committed
  pg_atomic_uint64 local_end;     // of its commit record here
  pg_atomic_uint64 transactions;  // done since the worker last looked
  pg_atomic_uint64 rows;
  pg_atomic_uint64 conflicts;
  pg_atomic_uint64 repeats;
  slock_t lock;
  char trouble[kTroubleBytes];  // why the oldest transaction is tried again; empty: it is not
  struct Place {
    PGPROC* process;          // null: not there yet
    pg_atomic_uint64 awaits;  // wake it when this one has committed
  } of[1 + kMaxAppliers];     // the worker's own comes first
};

void InitializeTurns(Turns* turns);

// This process has the place `place` of `turns` from now on.
void EnterTurns(Turns* turns, int place);

uint64_t NewestCommitted();

// Waits until transaction `number` has committed. Who `holds` locks meanwhile gives way to whoever
// waits for one of them, by an error 40001.
void AwaitCommitOf(uint64_t number, bool holds);

// The same without waiting: this process's latch is set when it has.
void WakeAtCommitOf(uint64_t number);

// The other site's position (its replication origin) is moved by commits here. One process can have
// it at a time.
void HoldPosition();
void LeavePosition();

// Commit between them. `end`: the position behind the transaction.
void TakeTurn(uint64_t number, XLogRecPtr end);
void PassTurn(uint64_t number, XLogRecPtr local_end);

// What this process has done since the last call, and what all have.
void ShareActivity();
void CollectActivity();

// Only for the oldest transaction. Empty: it is over.
void NoteTrouble(const char* text);
// Into `text` of kTroubleBytes; false: there is none.
bool ReadTrouble(char* text);

}  // namespace pgquorum::replication::server
