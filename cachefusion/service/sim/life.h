// One life of a simulated instance, with the real cache, redo and service. Its service and worker
// processes stand for those of extension/fusion/instance.
#pragma once

#include <map>

#include "cachefusion/service/service.h"
#include "cachefusion/service/service_client.h"
#include "cachefusion/service/sim/cluster.h"
#include "cachefusion/service/sim/mortal_files.h"
#include "cachefusion/tx/transactions.h"

namespace pgquorum::fusion::instances_sim {

class Life final : public Waits, public Network {
 public:
  struct Process {
    Process(Life& its_life, std::size_t slot);

    Life& life;
    ServiceClient client;
    Storage storage;
    Transactions transactions;
  };

  explicit Life(Cluster& cluster);
  // Kills it, and fences it when all its processes have ended.
  ~Life() override;

  // Once the instance is open, calls `step` in a process of its own until the kill.
  void Repeat(std::function<Status(Process&)> step);
  void Promote() { primary_ = true; }
  void Kill() { killed_ = shared_.stopped = true; }
  void FailWrites(int count) { fs_.FailWrites(count); }

  bool primary() const { return primary_; }
  bool killed() const { return killed_; }
  uint64_t replayed() const { return primary_ ? cluster_.wal_end.load() : replayed_.load(); }
  uint64_t steps() const { return steps_; }
  Incarnation incarnation() const { return self_.incarnation; }

  void WakeService() override;
  void Sleep(Futex& word, uint32_t seen) override { scheduler_.Sleep(word, seen, kTickUs); }
  void WakeAll(Futex& word) override { scheduler_.Wake(&word); }
  uint64_t NowUs() override { return scheduler_.NowUs(); }
  Status MayGoOn(uint64_t waited_us) override;
  std::size_t Send(InstanceId to, std::string_view datagram) override;
  void Flush() override {}
  bool IsCongested(InstanceId to) override;

 private:
  static constexpr std::size_t kProcesses = 5;
  static constexpr uint64_t kTickUs = 2000;

  struct Unmap {
    void operator()(void* memory) const;
  };

  struct PatientLatches final : ScheduledLatches {
    PatientLatches(Cluster& its_cluster, uint32_t count)
        : ScheduledLatches(its_cluster.scheduler, count), cluster(its_cluster) {}
    bool AwaitStorage(const Status& /*error*/, int /*failures*/) override {
      cluster.Hit(Point::kOutageAwaited);
      cluster.scheduler.Pause(kTickUs);
      return true;
    }
    Cluster& cluster;
  };

  void Spawn(std::function<void(Process&)> body);
  void Expect(const Status& status);
  Roster Applied();
  void Propose(const Findings& findings);
  uint64_t ReceiveDue(Service& service);
  void RunService(Process& process);
  Result<bool> HasCommitted(uint64_t id);
  Status Resolve(Process& process, const Roster& roster, bool primary);
  Status DoDuties(Process& process, const Roster& roster);
  void RunWorker(Process& process);

  Cluster& cluster_;
  Scheduler& scheduler_;
  std::atomic<bool> killed_ = false;
  MortalFiles fs_;
  StorageFiles files_;
  std::unique_ptr<void, Unmap> memory_;
  PatientLatches latches_;
  ServiceShared shared_ = {};
  std::array<ServiceSlot, kProcesses> slots_ = {};
  std::array<TxSlot, kProcesses> tx_slots_ = {};
  RosterEntry self_;
  std::size_t max_datagram_bytes_;
  std::size_t spawned_ = 0;
  uint64_t takeover_lsn_ = 0;

  Futex processes_ = 0;
  Futex service_wakes_ = 0;
  std::atomic<bool> primary_ = false;
  std::atomic<bool> open_ = false;
  std::atomic<uint64_t> unfrozen_in_ = 0;
  std::atomic<uint64_t> replayed_ = 0;
  std::atomic<uint64_t> steps_ = 0;

  // Under the cluster's mutex.
  Roster applied_;
  std::multimap<uint64_t, std::pair<InstanceId, std::string>> inbox_;  // by time of arrival
};

}  // namespace pgquorum::fusion::instances_sim
