// The part of compat.h about the records that a standby replays.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/heapam_xlog.h"
#include "storage/buf_internals.h"
}

namespace pgquorum::compat {

inline BufferTag TagOfBlock(const DecodedBkpBlock& block) {
  BufferTag tag;
#if PG_VERSION_NUM >= 160000
  InitBufferTag(&tag, &block.rlocator, block.forknum, block.blkno);
#else
  INIT_BUFFERTAG(tag, block.rnode, block.forknum, block.blkno);
#endif
  return tag;
}

// For a record of RM_HEAP2_ID.
inline bool PrunesUnderCleanupLock(XLogReaderState* record) {
  const int kind = XLogRecGetInfo(record) & XLOG_HEAP_OPMASK;
#if PG_VERSION_NUM >= 170000
  return (kind == XLOG_HEAP2_PRUNE_ON_ACCESS || kind == XLOG_HEAP2_PRUNE_VACUUM_SCAN) &&
         (reinterpret_cast<xl_heap_prune*>(XLogRecGetData(record))->flags & XLHP_CLEANUP_LOCK) != 0;
#else
  return kind == XLOG_HEAP2_PRUNE;
#endif
}

}  // namespace pgquorum::compat
