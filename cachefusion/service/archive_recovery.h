// Brings the pages of a backup from their cut to a later one, with the redo that the WAL carries.
#pragma once

#include "cachefusion/service/shipment.h"

namespace pgquorum::fusion {

class ArchiveRecovery {
 public:
  // `copy` holds the pages as of `base`, and meanwhile some hundred MiB of redo.
  ArchiveRecovery(StorageFiles copy, const ClusterCut& base)
      : copy_(std::move(copy)),
        pages_(copy_.fs, copy_.directory),
        replayed_(base),
        reached_(base) {}

  // In the order of the WAL. What is older than the base, or comes twice, does no harm. A cut of
  // another chain is kErrDamaged.
  Status Apply(const Shipment& shipment);
  const ClusterCut& reached() const { return reached_; }
  // Makes the directory a standalone server's storage, as of the last cut.
  Status Finish(const StorageIdentity& identity);

 private:
  Status Spool(RedoChunk chunk);
  Status Advance(const ClusterCut& cut);
  Status Replay();
  Status RemoveSpooled(bool all);

  StorageFiles copy_;
  SegmentStore pages_;
  ClusterCut replayed_;
  ClusterCut reached_;  // has the same threads as `replayed_` between two calls
  uint64_t spooled_bytes_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
