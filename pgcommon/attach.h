// Shared memory that its first user creates.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "storage/lwlock.h"
#include "storage/shmem.h"
}

#include <new>

namespace pgquorum::shmem {

// A T at the start of `size` bytes, which are zero before `initialize` runs. Needs a PGPROC.
template <typename T, typename F>
T* AttachOrCreate(const char* name, std::size_t size, F initialize) {
  bool found = false;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  void* bytes = ShmemInitStruct(name, size, &found);
  if (!found) {
    memset(bytes, 0, size);
    initialize(*new (bytes) T);
  }
  LWLockRelease(AddinShmemInitLock);
  return static_cast<T*>(bytes);
}

}  // namespace pgquorum::shmem
