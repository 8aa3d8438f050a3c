// Reads records from the files in pg_wal, whatever the server is doing: it needs no shared memory
// and never waits for WAL that is not there.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogreader.h"
}

#include <span>

#include "cluster/failover/ids.h"

namespace pgquorum::pg {

class WalFiles {
 public:
  // `timelines`: one history, oldest first, which outlives this; the end of the last is not looked
  // at. Of a segment the newest timeline's file is read, as the startup process does
  // (xlogrecovery.c, XLogFileReadAnyTLI).
  explicit WalFiles(std::span<const failover::TimelineSwitch> timelines) : timelines_(timelines) {}
  ~WalFiles();
  WalFiles(const WalFiles&) = delete;
  WalFiles& operator=(const WalFiles&) = delete;

  // May raise, and so may what is done with it: inside of a guard, with this object outside.
  XLogReaderState* reader();
  // A file is there but could not be read: where reading stopped is not the end of the WAL.
  bool failed() const { return failed_; }

 private:
  static int ReadPage(XLogReaderState* reader, XLogRecPtr page, int, XLogRecPtr, char* buffer);
  void Open(XLogSegNo segment);
  void Close();

  std::span<const failover::TimelineSwitch> timelines_;
  XLogReaderState* reader_ = nullptr;
  int fd_ = -1;
  XLogSegNo segment_ = 0;
  bool failed_ = false;
};

}  // namespace pgquorum::pg
