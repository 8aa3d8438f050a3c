// Runs a fragment over ranges of an ordinary table, here and on standbys, with one snapshot.
#pragma once

#include "extension/sharding/record_file.h"
#include "extension/sharding/session/fragment.h"
#include "extension/sharding/session/link.h"

namespace pgquorum::sharding {

// Names of the standbys that are healthy and not far behind.
List* ReadyStandbys();

class StandbyCursor {
 public:
  // Uses `nodes` at most, this one included. A range that a standby fails at is done here.
  void Run(const Fragment& fragment, Oid table, int nodes, Snapshot snapshot);
  bool Next(std::string_view& row);
  void Close();

  const ScanCounters& counters() const { return counters_; }
  int standbys() const { return standbys_; }  // that delivered their range

 private:
  void RunHere(StringInfo range, Snapshot snapshot);
  bool Collect(Link& link, const char* node);
  bool Keep(StringInfoData reply);

  RecordFile batches_;
  int64 next_batch_ = 0;
  StringInfo batch_ = makeStringInfo();
  ScanCounters counters_;
  int standbys_ = 0;
};

}  // namespace pgquorum::sharding
