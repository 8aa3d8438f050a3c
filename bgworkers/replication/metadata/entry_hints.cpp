#include "bgworkers/replication/metadata/entry_hints.h"

#include <bit>

#include "pgcommon/memory_policy.h"

extern "C" {
#include "port/atomics.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr int kEntryCounts = 61;
constexpr uint64_t kHints = uint64_t{1} << 17;

struct Hint {
  ItemPointerData place;
  uint16_t tag;  // more of the hash: a wrong hint costs a page
};

struct EntryHints {
  pg_atomic_uint64 entries_put[kEntryCounts];
  pg_atomic_uint64 hints[kHints];
};
static_assert(sizeof(EntryHints) <= kEntryHintsBytes);

EntryHints& SharedHints() {
  static EntryHints* shared = nullptr;
  if (shared == nullptr) {
    bool found = false;
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    shared = static_cast<EntryHints*>(
        ShmemInitStruct("pgquorum replication hints", sizeof(EntryHints), &found));
    for (int i = 0; !found && i < kEntryCounts; ++i) {
      pg_atomic_init_u64(&shared->entries_put[i], 0);
    }
    for (uint64_t i = 0; !found && i < kHints; ++i) {
      pg_atomic_init_u64(&shared->hints[i], 0);
    }
    LWLockRelease(AddinShmemInitLock);
  }
  return *shared;
}

uint16_t TagOf(uint64_t hash) {
  return static_cast<uint16_t>(hash / kHints);
}

}  // namespace

void CountEntryPut(Oid relation) {
  pg_atomic_fetch_add_u64(&SharedHints().entries_put[relation % kEntryCounts], 1);
}

uint64_t EntriesPut(Oid relation) {
  pg_read_barrier();
  uint64_t count = pg_atomic_read_u64(&SharedHints().entries_put[relation % kEntryCounts]);
  pg_read_barrier();
  return count;
}

ItemPointerData HintedPlace(uint64_t hash) {
  auto hint = std::bit_cast<Hint>(pg_atomic_read_u64(&SharedHints().hints[hash % kHints]));
  return hint.tag == TagOf(hash) ? hint.place : ItemPointerData{};
}

void HintPlace(uint64_t hash, ItemPointerData place) {
  pg_atomic_write_u64(&SharedHints().hints[hash % kHints],
                      std::bit_cast<uint64_t>(Hint{place, TagOf(hash)}));
}

}  // namespace pgquorum::replication::server
