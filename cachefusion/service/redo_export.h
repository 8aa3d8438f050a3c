// Reads the redo of all threads between two cuts from the storage.
#pragma once

#include <functional>

#include "cachefusion/service/shipment.h"
#include "cachefusion/storage/redo_hold.h"

namespace pgquorum::fusion {

using ChunkSink = std::function<Status(const RedoChunk&)>;

// Returns ClusterCut::ended. kErrDamaged if `cut` cannot be recovered from the last one: redo is
// missing, or the order of a removal and a life's end is not known.
Result<ThreadEnds> ExportRedo(const StorageFiles& files, uint64_t storage_id,
                              const RedoHold& shipped, const ClusterCut& cut,
                              const ChunkSink& sink);

}  // namespace pgquorum::fusion

#include "base/pure.h"
