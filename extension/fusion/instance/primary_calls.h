// What standby instances ask of the primary: ranges of sequences, setval(), notifications, and that
// it counts the rows that they change, so that autovacuum sees them.
#pragma once

#include <array>
#include <deque>
#include <map>
#include <optional>

#include "cachefusion/service/service.h"
#include "extension/fusion/instance/helper_process.h"

namespace pgquorum::fusion::server {

// The first argument of a call between instances, beside kBackupCall, kShareCall, kFreezeCall and
// kTableLockCall. Values are never renumbered; release 0.2.0 also sends 3, and takes any reply.
inline constexpr uint64_t kReserveValues = 1;  // database, sequence, count | kWithoutWaiting
inline constexpr uint64_t kCountRows = 2;  // database << 32 | table, dead << 32 | inserted, changed
inline constexpr uint64_t kSetValue = 17;  // database, is_called << 32 | sequence, value
// Database, the batch's id, process << 32 | the batch's size << 16 | the offset of the body in it.
inline constexpr uint64_t kNotify = 18;

struct ReservedValues {
  int64_t first = 0;
  int64_t increment = 0;
  uint32_t count = 0;
};

// In a backend. The first two fail with 55P03 while the sequence is locked there, and the last two
// with 0A000 if the primary runs release 0.2.0.

// At least one value and at most `count`, which no failover takes back.
Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count);
Status SetValueAtPrimary(uint32_t database, uint32_t sequence, int64_t value, bool called);
// At most kMaxNotifyBatchBytes, for SendNotifyBatch(). An empty batch only tests the primary.
Status NotifyAtPrimary(uint32_t database, std::string_view batch);

// In the service of a standby.
void SendRowCounts(Service& service);

// In the service of the primary. Most calls need a process of their database, and wait in a queue
// for it. A call that finds the queue full fails with 53400.
class PrimaryCalls {
 public:
  void Add(Service& service, const Service::Call& call);
  // Replies for the helpers that have finished, and hands out the next calls.
  void Continue(Service& service);
  void Tick(Service& service);
  // An instance that has notified may have died between a commit and its notifications.
  void WatchNotifiers(const Roster& before, const Roster& now);

 private:
  struct Helper {
    HelperProcess process;
    uint64_t database = 0;
    std::optional<Service::Call> call;
  };
  struct Batch {
    uint64_t id = 0;
    std::size_t received = 0;
    std::string bytes = {};
  };

  void AddToBatch(Service& service, Service::Call call);
  void Enqueue(Service& service, const Service::Call& call);
  // False: the call has to wait.
  bool HandOut(Service& service, const Service::Call& call);

  std::deque<Service::Call> waiting_;
  std::array<Helper, std::tuple_size_v<decltype(MemberMemory::calls)>> helpers_;
  std::map<LockOwner, Batch> batches_;  // the latest of each process
  InstanceSet notifiers_;
};

}  // namespace pgquorum::fusion::server
