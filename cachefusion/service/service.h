// Everything that one instance does with the others, in one thread. Its loop:
//
//   SetRoster() when it has changed; Receive() for each datagram; Tick() every kTickMs
//   Turn(), then sleep until Waits::WakeService(), a datagram or the next tick, unless busy()
#pragma once

#include <deque>
#include <map>
#include <string>
#include <vector>

#include "cachefusion/service/lock_requests.h"
#include "cachefusion/service/page_service.h"
#include "cachefusion/service/removals.h"
#include "cachefusion/service/roster.h"
#include "cachefusion/service/wait_graph.h"

namespace pgquorum::fusion {

inline constexpr uint64_t kTickMs = 50;

class Service {
 public:
  // A call that this instance has to carry out.
  struct Call {
    InstanceId from;
    Epoch epoch;
    uint64_t id = 0;
    CallArguments arguments = {};
    std::string body = {};
  };

  Service(const RosterEntry& self, const InstanceOptions& options, Storage& storage,
          const StorageFiles& files, ServiceMemory memory, Network& network, Waits& waits);

  // One in which this life is not fenced.
  void SetRoster(const Roster& roster);
  void Receive(InstanceId from, std::string_view datagram);
  // `local`: needed only while ServiceCounters::lock_waits is not 0, or one has an owner.
  void Tick(std::span<const LocalWait> local = {});
  void Turn(const LocalStatus& local);
  bool busy() const { return more_demands_ || Scans(); }

  std::vector<Call> TakeCalls() { return std::exchange(calls_, {}); }
  void Reply(const Call& call, std::string reply);
  // A call without a reply; dropped if no other instance owns the catalogs.
  void TellPrimary(const CallArguments& arguments);

  void SetOptions(const InstanceOptions& options) { instance_.SetOptions(options); }
  void LimitTransfers(uint64_t pages_a_tick) { pages_.LimitTransfers(pages_a_tick); }
  // Since the last tick. The caller acts on each LocalWait; one that it misses is chosen again.
  const std::vector<WaitId>& victims() const { return victims_; }
  const TableRequest& RequestOf(std::size_t slot) const {
    return memory_.slots[slot].table_request;
  }
  Peers& peers() { return peers_; }
  // The directory is rebuilt, and the control files of the roster's dead lives are complete.
  bool unfrozen() const { return !instance_.frozen(); }
  Epoch retired_in() const { return retired_in_; }
  // After an error the instance must stop.
  Status failure() const { return failure_.ok() ? pages_.failure() : failure_; }
  RepairedFiles TakeRepairs() { return dead_redo_.TakeRepairs(); }
  // Why the recovery of a dead instance does not go on; it is tried again.
  Status recovery_problem() const {
    return scan_problem_.ok() ? pages_.recovery_problem() : scan_problem_;
  }

 private:
  // A request that other instances have to answer; made again in each epoch.
  struct Errand {
    Request request;
    bool begun = false;
    int replies_missing = 0;
  };

  Status Open(InstanceId from, const Envelope& envelope);
  void OnAction(const Action& action);
  void Forget(uint64_t id, uint64_t segment, InstanceId from);
  void Begin(uint64_t id, Errand& errand);
  void RunErrands();
  bool Scans() const { return dead_redo_.scanning() && scan_problem_.ok(); }
  void ContinueScan();

  InstanceId self_;
  Storage& storage_;
  ServiceMemory memory_;
  Waits& waits_;
  Instance instance_;
  Requests requests_;
  LockRequests locks_;
  Peers peers_;
  DeadRedo dead_redo_;
  PageService pages_;
  Removals removals_;

  Roster roster_;
  std::deque<std::pair<InstanceId, Envelope>> early_;  // of epochs that have not begun here
  std::map<uint64_t, Errand> errands_;
  uint64_t last_errand_ = 0;
  std::vector<Call> calls_;
  bool more_demands_ = false;
  std::vector<WaitId> victims_;
  Epoch retired_in_;
  Status failure_;
  Status scan_problem_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
