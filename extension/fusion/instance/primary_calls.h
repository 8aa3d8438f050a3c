// What standby instances ask of the primary: ranges of sequences, and that it counts the rows that
// they change, so that autovacuum sees them.
#pragma once

#include <array>
#include <deque>
#include <optional>

#include "cachefusion/service/service.h"
#include "extension/fusion/instance/member.h"

struct BackgroundWorkerHandle;

namespace pgquorum::fusion::server {

// The first argument of a call between instances, beside kBackupCall, kShareCall and kFreezeCall.
// Values are never renumbered.
inline constexpr uint64_t kReserveValues = 1;  // database, sequence, count
inline constexpr uint64_t kCountRows = 2;  // database << 32 | table, dead << 32 | inserted, changed
inline constexpr uint64_t kAwaitLockers = 3;  // database, table; by the primary (lockers.h)

struct ReservedValues {
  int64_t first = 0;
  int64_t increment = 0;
  uint32_t count = 0;
};
// In a backend: at least one value and at most `count`, which no failover takes back.
Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count);

// In the service of a standby.
void SendRowCounts(Service& service);

// In the service of the primary. A sequence needs a process of its database, so a short-lived
// worker serves each such call. Calls wait in a queue, which holds at most one of each backend.
class PrimaryCalls {
 public:
  void Add(Service& service, const Service::Call& call);
  // Replies for the workers that have finished, and starts others.
  void Continue(Service& service);

 private:
  struct Running {
    Service::Call call;
    BackgroundWorkerHandle* helper = nullptr;
  };

  void Start(Service& service, std::size_t place);

  std::deque<Service::Call> waiting_;
  std::array<std::optional<Running>, std::tuple_size_v<decltype(MemberMemory::replies)>> running_;
};

}  // namespace pgquorum::fusion::server
