// The lag that a sender reports for each stage at its peer.
#pragma once

#include <algorithm>
#include <cstdint>

#include "pgcommon/pg.h"
#include "pgcommon/stopwatch.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// How long what is sent takes to one stage at the peer. One position at a time is timed; when it
// is there, the newest that has been sent since.
class StageLag {
 public:
  void NoteSent(XLogRecPtr position) {
    newest_ = {position, Stopwatch::Started()};
    timed_ = timed_.position == 0 ? newest_ : timed_;
  }
  void NoteReached(XLogRecPtr position) {
    if (timed_.position != 0 && position >= timed_.position) {
      bool all = position >= newest_.position;
      last_us_ = (all ? newest_ : timed_).since.ElapsedUs();
      timed_ = all ? Sent() : newest_;
    }
  }
  // It grows while the peer is stuck. -1: nothing was sent yet.
  int64_t us() const {
    return timed_.position == 0 ? last_us_ : std::max(last_us_, timed_.since.ElapsedUs());
  }

 private:
  struct Sent {
    XLogRecPtr position = 0;
    Stopwatch since;
  };
  Sent timed_;
  Sent newest_;
  int64_t last_us_ = -1;
};

}  // namespace pgquorum::replication::server
