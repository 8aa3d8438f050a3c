// The part of compat.h that concerns the tags of shared buffers.
#pragma once

#include "cluster/policy/cache_policy.h"
#include "pgcommon/compat_storage.h"

extern "C" {
#include "storage/buf_internals.h"
}

namespace pgquorum::compat {

inline caches::Block BlockOf(const BufferTag& tag) {
  const auto fork = static_cast<uint8_t>(tag.forkNum);
#if PG_VERSION_NUM >= 160000
  return {tag.dbOid, tag.spcOid, tag.relNumber, fork, tag.blockNum};
#else
  return {tag.rnode.dbNode, tag.rnode.spcNode, tag.rnode.relNode, fork, tag.blockNum};
#endif
}

inline FileLocator FileOf(const caches::Block& block) {
  return {block.tablespace, block.database, block.file};
}

inline BufferTag TagOf(const caches::Block& block) {
  const auto fork = static_cast<ForkNumber>(block.fork);
#if PG_VERSION_NUM >= 160000
  return {block.tablespace, block.database, block.file, fork, block.number};
#else
  return {FileOf(block), fork, block.number};
#endif
}

}  // namespace pgquorum::compat
