#include "cachefusion/service/sim/life.h"

#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "cachefusion/service/catalog_protocol.h"
#include "cachefusion/storage/outage.h"
#include "cachefusion/tx/cluster_commit.h"

namespace pgquorum::fusion::instances_sim {
namespace {

constexpr StorageSizes kSizes = {.frames = kPartitions,
                                 .redo_file_bytes = std::size_t{16} * 1024 + kRedoFileHeaderBytes};
constexpr uint32_t kTimeline = 1;

}  // namespace

Life::Process::Process(Life& its_life, std::size_t slot)
    : life(its_life),
      client({life.shared_, life.slots_}, slot, life),
      storage(life.fs_, kDirectory, life.self_.instance, kSizes, life.memory_.get(), life.latches_),
      transactions(storage, life.self_.instance, life.tx_slots_, slot) {
  storage.Connect(client);
}

void Life::Unmap::operator()(void* memory) const {
  munmap(memory, kSizes.MemoryBytes());
}

Life::Life(Cluster& cluster)
    : cluster_(cluster),
      scheduler_(cluster.scheduler),
      fs_(cluster.fs, scheduler_, killed_),
      files_{fs_, kDirectory, kSizes.redo_file_bytes},
      memory_(mmap(nullptr, kSizes.MemoryBytes(), PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)),
      latches_(cluster, kSizes.LatchCount()),
      max_datagram_bytes_(cluster.Below(4) == 0 ? 3000 : 65'536),
      replayed_(cluster.Below(cluster.wal_end)) {
  self_.ring_weight = static_cast<uint8_t>(cluster.Below(4) * 8);
  {
    const std::lock_guard lock(cluster.mutex);
    PGQUORUM_CHECK(memory_.get() != MAP_FAILED && cluster.roster.Join(self_).ok());
    applied_ = cluster.roster;
    self_ = applied_.entries.back();
    cluster.running[self_.instance] = this;
  }
  Process first(*this, 0);
  PGQUORUM_CHECK(BeginLife(first.storage, files_, kStorageId, self_).ok());
  Spawn([this](Process& process) { RunService(process); });
  Spawn([this](Process& process) { RunWorker(process); });
}

Life::~Life() {
  Kill();
  for (uint32_t left = processes_; left != 0; left = processes_) {
    Sleep(processes_, left);
  }
  cluster_.Hit(Point::kPageRecovered, shared_.counters.pages_recovered);
  cluster_.Hit(Point::kBucketMoved, shared_.counters.remastered);
  const std::lock_guard lock(cluster_.mutex);
  cluster_.running.erase(self_.instance);
  cluster_.roster.Fence(InstanceSet(InstanceSet::Bit(self_.instance)));
}

void Life::Spawn(std::function<void(Process&)> body) {
  PGQUORUM_CHECK(spawned_ < kProcesses);
  ++processes_;
  scheduler_.Spawn([this, &scheduler = scheduler_, body = std::move(body), slot = spawned_++] {
    body(*std::make_unique<Process>(*this, slot));
    Futex* const processes = &processes_;
    --*processes;  // the life may be gone from here on
    scheduler.Wake(processes);
  });
}

void Life::Repeat(std::function<Status(Process&)> step) {
  Spawn([this, step = std::move(step)](Process& process) {
    Expect(process.client.AwaitProgress([this] { return open_.load(); }));
    for (; !killed_; ++steps_) {
      Expect(step(process));
      scheduler_.Yield();
    }
  });
}

void Life::Expect(const Status& status) {
  if (!status.ok() && !killed_) {
    cluster_.Require(false, status.ToString());
  }
}

void Life::WakeService() {
  ++service_wakes_;
  scheduler_.Wake(&service_wakes_);
}

Status Life::MayGoOn(uint64_t waited_us) {
  return waited_us < kPatienceUs ? Status::Ok() : Status::Error("RX303", "a wait does not end");
}

// Datagrams overtake each other; the sessions restore their order.
std::size_t Life::Send(InstanceId to, std::string_view datagram) {
  cluster_.Require(datagram.size() <= max_datagram_bytes_, "a datagram is too long");
  const uint64_t arrival = NowUs() + cluster_.Below(cluster_.Below(100) == 0 ? 2 * kTickUs : 100);
  const std::lock_guard lock(cluster_.mutex);
  if (const auto peer = cluster_.running.find(to); peer != cluster_.running.end() && !killed_) {
    peer->second->inbox_.emplace(arrival, std::pair(self_.instance, datagram));
    peer->second->WakeService();
  }
  return datagram.size();
}

bool Life::IsCongested(InstanceId /*to*/) {
  const bool congested = cluster_.Below(4) == 0;
  if (congested) {
    WakeService();
  }
  return congested;
}

// Returns when the next datagram arrives.
uint64_t Life::ReceiveDue(Service& service) {
  for (;;) {
    std::unique_lock lock(cluster_.mutex);
    if (inbox_.empty() || inbox_.begin()->first > NowUs()) {
      return inbox_.empty() ? UINT64_MAX : inbox_.begin()->first;
    }
    const auto datagram = inbox_.extract(inbox_.begin());
    lock.unlock();
    service.Receive(datagram.mapped().first, datagram.mapped().second);
  }
}

Roster Life::Applied() {
  const std::lock_guard lock(cluster_.mutex);
  return applied_;
}

// A compare-and-set, after which this life learns the agreed value.
void Life::Propose(const Findings& findings) {
  const std::lock_guard lock(cluster_.mutex);
  if (!killed_ && cluster_.roster == applied_) {
    cluster_.roster.Apply(self_.incarnation, findings);
  }
  applied_ = cluster_.roster;
}

void Life::RunService(Process& process) {
  InstanceOptions options;
  options.directory_entries = 100;
  // None, as in release 0.2.0; too few; enough.
  options.directory_extents = std::array<std::size_t, 4>{0, 2, 100, 100}[cluster_.Below(4)];
  options.affinity.remote_accesses = 3;
  options.affinity.capacity = 1 + cluster_.Below(3);
  options.affinity_interval_ticks = 4;
  options.replays_at_once = 1 + cluster_.Below(16);
  Service service(self_, options, process.storage, files_, {shared_, slots_}, *this, *this);
  service.peers().SetOptions({.max_datagram_bytes = max_datagram_bytes_});
  for (uint64_t next_tick = 0; !killed_;) {
    const uint32_t wakes = service_wakes_;
    const Roster roster = Applied();
    service.SetRoster(roster);
    const uint64_t next_datagram = ReceiveDue(service);
    if (NowUs() >= next_tick) {
      next_tick = NowUs() + kTickUs;
      service.Tick();
      Findings findings;
      findings.retired_in = service.retired_in();
      findings.primary = primary_;
      Propose(findings);
    }
    service.Turn({.timeline = kTimeline, .wal = replayed()});
    unfrozen_in_ = service.unfrozen() ? roster.epoch.value() : 0;
    Expect(service.failure());
    const Status problem = service.recovery_problem();
    Expect(IsOutage(problem) ? Status::Ok() : problem);  // the recovery is tried again
    scheduler_.Yield();
    const uint64_t now = NowUs();
    if (const uint64_t due = std::min(next_tick, next_datagram); due > now && !service.busy()) {
      scheduler_.Sleep(service_wakes_, wakes, due - now);
    }
  }
}

Result<bool> Life::HasCommitted(uint64_t id) {
  const std::lock_guard lock(cluster_.mutex);
  const bool found =
      std::ranges::any_of(cluster_.wal, [id](const auto& entry) { return entry.second.id == id; });
  cluster_.Hit(found ? Point::kPreparedCommitted : Point::kPreparedAborted);
  return found;
}

Status Life::Resolve(Process& process, const Roster& roster, bool primary) {
  const ClusterCommit::Decided decided = [this](uint64_t id) { return HasCommitted(id); };
  for (const RosterEntry& entry : roster.entries) {
    if (entry.live() || entry.resolved) {
      continue;
    }
    const Result<bool> done =
        ResolveLife(files_, entry, process.transactions, primary ? decided : nullptr);
    if (!done.ok()) {
      return done.status();
    }
    const std::lock_guard lock(cluster_.mutex);
    if (done.value() && !killed_ && cluster_.roster.Find(entry.incarnation) != nullptr) {
      Findings findings;
      findings.resolved.Add(entry.instance);
      cluster_.roster.Apply(self_.incarnation, findings);
    }
  }
  return Status::Ok();
}

Status Life::DoDuties(Process& process, const Roster& roster) {
  const bool primary = roster.primary == self_.incarnation;
  Status status = Resolve(process, roster, primary);
  status = status.ok() ? RemoveRetiredRedo(files_, roster) : status;
  if (!status.ok() || !roster.Unresolved().empty()) {
    return status;
  }
  CatalogProtocol catalog(process.client);
  if (primary && takeover_lsn_ == 0) {
    takeover_lsn_ = ++cluster_.wal_end;
    catalog.AskForReplay(takeover_lsn_);
  }
  if (primary && !catalog.owned() && catalog.IsReplayed(takeover_lsn_) &&
      Applied().Unresolved().empty()) {
    catalog.TakeOver(roster.epoch);
  }
  if (open_ || !(primary ? catalog.owned() : catalog.IsAdmitted(kTimeline, replayed()))) {
    return status;
  }
  const Result<StorageHistory> history = ReadStorageHistory(files_);
  RaiseTo(process.storage.shared().scn, history.ok() ? history.value().scn : 0);
  open_ = !killed_;
  return history.status();
}

void Life::RunWorker(Process& process) {
  for (uint64_t turn = 1; !killed_; ++turn) {
    scheduler_.Pause(cluster_.Below(kTickUs));
    if (cluster_.Below(3) == 0) {
      replayed_ = cluster_.wal_end.load();
      WakeService();
    }
    const Roster roster = Applied();
    if (roster.epoch.value() != unfrozen_in_) {
      continue;
    }
    Expect(DoDuties(process, roster));
    // Mostly while past images hold it back.
    if (turn % 8 == 0) {
      Expect(process.storage.Checkpoint(process.transactions.OldestUnresolved()));
    }
    if (turn % 32 == 0) {
      shared_.write_past_images_before = process.storage.redo().end().value();
    }
  }
}

}  // namespace pgquorum::fusion::instances_sim
