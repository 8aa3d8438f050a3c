// A primary's snapshot on its standby. The primary holds it meanwhile, which keeps vacuum back.
#pragma once

#include "extension/sharding/protocol.h"

extern "C" {
#include "utils/snapshot.h"
}

namespace pgquorum::sharding {

struct PrimarySnapshot {
  // False if the transaction could see rows that a standby cannot judge.
  static bool CanExport(Snapshot snapshot);
  static void Write(StringInfo out, Snapshot snapshot);
  // Waits until all that the snapshot sees is replayed: before that, the standby would take a
  // committed transaction for aborted, and set its hint bits so. Raises if it is late.
  static PrimarySnapshot Read(StringInfo in);
  void RequireSameTimeline() const;

  Snapshot snapshot = nullptr;
  TimeLineID timeline = 0;
};

}  // namespace pgquorum::sharding
