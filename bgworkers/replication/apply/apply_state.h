// What a worker that applies remembers, shared by its parts (apply_*.cpp, received.cpp). Processes
// that help it have one, too.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "multimaster/change/batch.h"
#include "multimaster/change/record.h"
#include "multimaster/conflict/apply_retries.h"

#include "bgworkers/replication/apply/apply_log.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/pg.h"
#include "pgcommon/remote/connection.h"

extern "C" {
#include "access/xlogdefs.h"
#include "datatype/timestamp.h"
#include "replication/origin.h"
}

namespace pgquorum::replication::server {

// All of it lives as long as the process: an error jumps over frames, never over these.
struct Worker {
  uint16_t own_site = 0;
  uint16_t site = 0;
  char* conninfo = nullptr;
  char* group = nullptr;
  bool has_slot = false;
  // The site is lost: what it had sent is applied up to here, with what the site at `conninfo`
  // (null: none) has received more of it. 0: it is not lost.
  XLogRecPtr until = 0;
  RepOriginId origin = InvalidRepOriginId;

  remote::Connection link;
  char* message = nullptr;  // libpq's memory
  std::string parts;        // of a large batch that is being received
  BatchCodec codec;
  BatchHeader batch;
  std::string records;    // of the batch that is being taken
  std::string_view rest;  // of them
  std::map<uint32_t, RelationRecord> relations;
  Record record;

  bool in_transaction = false;
  bool skipping = false;
  bool headless = false;  // its beginning did not come along: it is in the tables
  BeginRecord begin;
  uint32_t rows = 0;
  bool writing = false;  // an error now comes from a row, not from the stream
  ApplyRetries retries;
  ApplyMode mode = ApplyMode::kWhole;
  std::vector<RowRecord> postponed;  // rows that may do once the others are there
  std::size_t postponed_before = 0;  // when they were last tried

  uint64_t number = 0;   // among those that several processes apply (apply_turns.h); 0: none do
  bool applier = false;  // this is one of them

  // Positions of the peer. All that ends there or before has come, is on disk, is in the tables
  // (or was never for us), is at all other sites too.
  XLogRecPtr received = 0;
  XLogRecPtr durable = 0;
  XLogRecPtr taken = 0;  // on its way into the tables
  XLogRecPtr applied = 0;
  XLogRecPtr released = 0;
  XLogRecPtr local_end = 0;  // of the newest commit here
  XLogRecPtr told = 0;       // last position that the peer was told
  int idle_seconds = 0;      // keepalives of the sender since its last batch
  Stopwatch since_told;
  Stopwatch since_heard;
  Stopwatch since_reported;

  const char* state = "connecting";
  std::string last_error;
  Activity activity = {};
  bool activity_changed = true;
};

extern Worker* g;

// Words of system.replication_peers.state. Reports a change at once.
void SetState(const char* state);
constexpr char kParked[] = "parked";  // for less than pgquorum.replication_clock_limit
// These last until changes are taken again, whatever else is tried meanwhile.
constexpr char kSlotLost[] = "slot lost";
constexpr char kClockAhead[] = "clock ahead";
constexpr char kDiverged[] = "diverged";

// The rest of what the view shows, at most once a second and between transactions.
void ReportWhenDue();
// Waits, and lets the peer know that this site is there.
void PauseApplying(long ms);

// What time it is at the other site. It was told a while ago, so small differences mean nothing.
void NoteClock(TimestampTz theirs);

// The site's place in the group, from the catalogue; sets up the origin. Once, at start.
void ReadConfiguration();

// Opens the link, makes sure that it is the right site and has a place for us, and starts the
// stream where the last transaction ended.
void Connect();

}  // namespace pgquorum::replication::server
