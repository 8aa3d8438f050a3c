// What the processes of one instance and its service tell each other. Shared memory; zeroed bytes
// are the state before the instance has joined.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstdint>
#include <span>

#include "base/status.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

// Something that processes sleep on. Whoever changes the state behind it signals it afterwards.
struct Event {
  std::atomic<uint32_t> count;
  std::atomic<uint32_t> sleepers;
};

// How processes sleep and wake each other: futexes in the server.
class Waits {
 public:
  virtual ~Waits() = default;

  virtual void WakeService() = 0;
  // Returns when `word` is not `seen` any more, or after a short time.
  virtual void Sleep(std::atomic<uint32_t>& word, uint32_t seen) = 0;
  virtual void WakeAll(std::atomic<uint32_t>& word) = 0;
  virtual uint64_t NowUs() = 0;
  // An error ends a wait that has lasted so long.
  virtual Status MayGoOn(uint64_t waited_us) = 0;

  void Signal(Event& event) {
    event.count.fetch_add(1);
    if (event.sleepers.load() != 0) {
      WakeAll(event.count);
    }
  }
};

enum class RequestKind : uint32_t {
  kPage = 1,
  kForgetSegment = 2,
  kCallPrimary = 3,
  kCallOthers = 4,
  kCallOne = 5,  // the instance is the last argument
  kTellOne = 6,  // likewise, and done when it is sent
  kLock = 7,     // space, key, mode, whether to wait
  kUnlock = 8,   // space, key, the mode that is left
  kPageRun = 9,  // as kPage, then how many
};

using CallArguments = std::array<uint64_t, 4>;
inline constexpr std::size_t kMaxCallBodyBytes = 4096;
inline constexpr std::size_t kMaxCallReplyBytes = 16384;

// A table lock on its way through the instances (ges/soft_edges.h).
struct TableRequest {
  std::atomic<uint64_t> attempt;  // numbered like waits, and set last; 0: none
  std::atomic<uint64_t> table_mode;
  std::atomic<bool> kept_at_home;
  std::atomic<uint64_t> victim;  // an attempt

  bool MustYield() const { return attempt.load() != 0 && victim.load() == attempt.load(); }
};

// One for each process.
struct alignas(64) ServiceSlot {
  // The process makes it odd when it asks. Who makes it even first decides: the service adds 1 when
  // the request is done, the process 3 when it gives up.
  std::atomic<uint32_t> request;
  std::atomic<RequestKind> kind;
  std::array<std::atomic<uint64_t>, std::tuple_size_v<CallArguments>> arguments;
  std::atomic<uint32_t> body_size;
  uint32_t reply_size;

  // For the deadlock detector. Words of top-level transactions.
  std::atomic<uint64_t> transaction;
  std::atomic<uint64_t> wait;  // for a row: its number, never used twice; 0: none
  std::atomic<uint64_t> holder;
  std::atomic<uint64_t> victim;  // a wait that must end
  TableRequest table_request;

  // On the primary: lower bounds for its numbers in CatalogShared; 0: it has none.
  std::atomic<uint64_t> catalog_change;
  std::atomic<uint64_t> catalog_commit;
  std::array<char, kMaxCallBodyBytes> body;
  std::array<char, kMaxCallReplyBytes> reply;

  bool AwaitsLock() const { return request.load() % 2 == 1 && kind.load() == RequestKind::kLock; }
};

// How catalog changes of the primary reach the other instances (docs/design/0045). A field named
// `_everywhere` is the least that the other members have reported, and all ones without any.
struct CatalogShared {
  // On the primary.
  std::atomic<bool> owned;        // this instance has taken the catalogs over
  std::atomic<uint64_t> changes;  // transactions that began to change them
  std::atomic<uint64_t> commits;  // tickets of those that began to commit; grows across primaries
  std::atomic<uint64_t> commits_everywhere;
  std::atomic<uint64_t> replay_wanted;
  std::atomic<uint64_t> replayed_everywhere;

  // On the others: fusion tables wait while a commit was announced and has no outcome.
  std::atomic<uint64_t> announced;
  std::atomic<uint64_t> decided;
  // A joiner replays up to here before its first use; the timeline is set last.
  std::atomic<uint64_t> admitted_at;
  std::atomic<uint32_t> admitted_timeline;
};

enum class GrantKind : uint8_t { kLocal = 0, kDisk = 1, kShared = 2, kExclusive = 3, kUpgrade = 4 };
inline constexpr std::size_t kGrantKinds = 5;

struct GrantCounters {
  static constexpr std::size_t kBuckets = 32;
  std::atomic<uint64_t> count;
  std::atomic<uint64_t> total_us;
  std::array<std::atomic<uint64_t>, kBuckets> by_bit_width;  // of the wait in microseconds

  void Add(uint64_t waited_us) {
    ++count;
    total_us += waited_us;
    ++by_bit_width[std::min<std::size_t>(std::bit_width(waited_us), kBuckets - 1)];
  }
};

// Written by the service alone.
struct ServiceCounters {
  std::array<GrantCounters, kGrantKinds> grants;
  std::atomic<uint64_t> pages_sent;
  std::array<std::atomic<uint64_t>, 3> sent_by_writers;  // HolderCounters::shipped_by_writers
  std::atomic<uint64_t> past_image_transfers;
  std::atomic<uint64_t> flushes_for_pages;
  std::atomic<uint64_t> past_images;
  std::atomic<uint64_t> directory_entries;
  std::atomic<uint64_t> remastered;
  std::atomic<uint64_t> deadlocks;
  std::atomic<uint64_t> messages_sent;
  std::atomic<uint64_t> bytes_sent;
  std::atomic<uint64_t> unacknowledged;
  std::atomic<uint64_t> pages_to_recover;
  std::atomic<uint64_t> pages_recovered;
  std::atomic<uint64_t> query_workers;
  std::atomic<uint64_t> global_locks;
  std::atomic<uint64_t> lock_waits;  // for those, and for rows of other instances
  std::atomic<uint64_t> epoch;
  std::atomic<bool> frozen;
  std::atomic<bool> recovery_overdue;
};

struct ServiceShared {
  static constexpr std::size_t kAskedWords = 16;

  std::atomic<bool> stopped;  // the service has ended: nothing will be answered
  std::atomic<bool> paused;   // for the cut of a backup
  // Bit (slot mod 1024) is set when the slot has a new request.
  std::array<std::atomic<uint64_t>, kAskedWords> asked;
  Event progress;  // of any field here that the service writes
  Event outcomes;  // of transactions

  std::atomic<uint64_t> clock_wanted;
  std::atomic<uint64_t> clock_everywhere;
  std::atomic<uint64_t> horizon_everywhere;
  std::array<std::atomic<uint64_t>, kMaxInstances> oldest_transaction;
  std::atomic<uint64_t> waits;  // for rows and global locks, ever
  // Past images that need redo from before this address are to be written.
  std::atomic<uint64_t> write_past_images_before;

  CatalogShared catalog;
  ServiceCounters counters;
};

struct ServiceMemory {
  ServiceShared& shared;
  std::span<ServiceSlot> slots;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
