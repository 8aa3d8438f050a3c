#include "sharding/sim/snapshots.h"

#include <algorithm>
#include <array>
#include <vector>

#include "base/random.h"
#include "base/sim/scheduler.h"
#include "sharding/barrier.h"
#include "sharding/bug.h"
#include "sharding/common_snapshot.h"

namespace pgquorum::sharding::sim {
namespace {

constexpr GroupSet kBothGroups = {0b11};
constexpr int kCoordinator = 2;

// What a server shows, and so also a snapshot of it.
struct View {
  std::size_t commits = 0;
  int two_phase = 0;  // the last one; each writes at all servers
  int arrival = 0;    // the commit that brought the chunk's rows
};

struct Server {
  View view;
  std::vector<uint64_t> moments = {0};  // by View::commits: since when it has shown that
  int prepared = 0;
  bool owns_chunk = false;
  CommitBarrier barrier;
};

// The scheduler's microseconds stand for milliseconds.
struct Servers {
  explicit Servers(uint64_t seed) : random(seed), fibers(pgquorum::sim::NewFiberScheduler(seed)) {}

  Server& At(int server) { return servers.at(static_cast<std::size_t>(server)); }
  int AnyGroup() { return static_cast<int>(random.Below(2)); }
  int64_t Now() const { return static_cast<int64_t>(fibers->NowUs()); }
  void Delay() { fibers->Pause(1 + random.Below(random.Chance(1, 40) ? 120 : 8)); }
  void Await(const std::function<bool()>& condition) const {
    while (!condition() && outcome.violation.empty()) {
      fibers->Pause(5);
    }
  }
  void Commit(int server) {
    ++At(server).view.commits;
    At(server).moments.push_back(static_cast<uint64_t>(++outcome.commits));
  }
  void Expect(bool holds, const char* otherwise) {
    if (!holds && outcome.violation.empty()) {
      outcome.violation = otherwise;
    }
  }

  Random random;
  std::unique_ptr<pgquorum::sim::Scheduler> fibers;
  std::array<Server, 3> servers;
  int lock_holders = 0;
  bool committing = false;
  int chunk_group = 0;  // by the coordinator's map
  Outcome outcome;
};

// Perhaps a standby's: the coordinator's primary does not hear of it.
void CommitAtOneGroup(Servers& world) {
  const int group = world.AnyGroup();
  Server& server = world.At(group);
  const int seen = world.At(world.AnyGroup()).view.two_phase;
  const int branch = PGQUORUM_SHARDING_BUG(kBranchOvertaken) ? 0 : server.prepared;
  world.Await([&] { return server.view.two_phase >= branch; });
  CommitBarrier& barrier = server.barrier;
  const CommitBarrier::Closure closure = barrier.Enter(world.Now());
  world.Expect(barrier.TimeLeft(closure, world.Now()) <= kMaxSnapshotHoldMs,
               "a commit is held for too long");
  if (world.random.Chance(19, 20)) {
    world.Await([&] { return barrier.TimeLeft(closure, world.Now()) == 0; });
    world.Delay();
    world.Commit(group);
    world.Expect(server.view.two_phase >= seen, "a commit is visible before its cause");
  }
  world.Delay();
  barrier.Leave(closure);
}

void CommitEverywhere(Servers& world) {
  const int number = world.At(kCoordinator).view.two_phase + 1;
  const int target = world.AnyGroup();
  for (const int group : kBothGroups) {
    world.Delay();
    world.At(group).prepared = number;
  }
  world.Await([&] { return world.lock_holders == 0; });
  world.committing = true;
  world.chunk_group = target;
  for (const int id : {kCoordinator, 0, 1}) {
    Server& server = world.At(id);
    world.Commit(id);
    server.view.two_phase = number;
    server.view.arrival = id == target && !server.owns_chunk ? number : server.view.arrival;
    server.owns_chunk = id == target;
    world.Delay();
  }
  world.committing = false;
}

// A standby's session, whose map can be old.
void ReadAtOneGroup(Servers& world) {
  const Server& server = world.At(world.chunk_group);
  world.Delay();
  const int seen = world.At(world.AnyGroup()).view.two_phase;
  const int branch = PGQUORUM_SHARDING_BUG(kBranchesNotAwaited) ? 0 : server.prepared;
  world.Await([&] { return server.view.two_phase >= branch; });
  const View snapshot = server.view;
  const bool had_rows = server.owns_chunk;
  world.Expect(snapshot.two_phase >= seen, "a commit was seen and then not seen");
  world.Delay();
  if ((server.owns_chunk || PGQUORUM_SHARDING_BUG(kOwnerNotChecked)) &&
      (server.view.arrival <= snapshot.two_phase || PGQUORUM_SHARDING_BUG(kArrivalNotChecked))) {
    world.Expect(had_rows && server.owns_chunk, "a chunk is read without its rows");
  }
}

class CommonReader final : public SnapshotHost {
 public:
  explicit CommonReader(Servers& world) : world_(world) {}

  void Read() {
    const GroupSet groups = {1 + world_.random.Below(kBothGroups.bits)};
    PartAt(kCoordinator).view = world_.At(kCoordinator).view;
    GroupSet taken;
    for (int attempt = 0; taken != groups && attempt < 6; ++attempt) {
      taken = TryCommonSnapshot(*this, groups, attempt);
      Check(taken | GroupSet::Of(kCoordinator));
    }
    world_.outcome.reads += taken == groups ? 1 : 0;
  }

  void HoldCommits(bool held) override {
    world_.lock_holders += static_cast<int>(held) - static_cast<int>(holds_);
    holds_ = held;
    world_.Await([&] { return !held || !world_.committing; });
  }
  GroupSet TakeAtGroups(GroupSet groups, int hold_ms) override {
    own_commits_ = world_.At(kCoordinator).view.commits;
    return Ask(groups, [&](Server& server, Part& part) {
      part.closure = hold_ms == 0 ? 0 : server.barrier.Close(world_.Now(), hold_ms);
      world_.Await([&] { return server.barrier.Mark() != 0 || !IsClosed(server, part); });
      part.mark = server.barrier.Mark();
      part.view = server.view;
      return true;
    });
  }
  bool TakeAtCoordinator() override {
    PartAt(kCoordinator).view = world_.At(kCoordinator).view;
    return PartAt(kCoordinator).view.commits == own_commits_;
  }
  GroupSet Validate(GroupSet groups) override {
    return Ask(groups, [&](Server& server, const Part& part) {
      const bool quiet =
          server.view.commits == part.view.commits || server.barrier.IsQuietSince(part.mark);
      world_.Expect(quiet || !IsClosed(server, part), "a commit has passed a closed barrier");
      server.barrier.Open(part.closure);
      return quiet;
    });
  }

 private:
  struct Part {
    View view;
    CommitBarrier::Closure closure = 0;
    uint64_t mark = 0;
  };

  Part& PartAt(int server) { return parts_.at(static_cast<std::size_t>(server)); }
  bool IsClosed(Server& server, const Part& part) const {
    return server.barrier.TimeLeft(part.closure, world_.Now()) > 0;
  }
  // Some answers are lost.
  GroupSet Ask(GroupSet groups, const std::function<bool(Server&, Part&)>& request) {
    GroupSet agreed;
    for (const int group : groups) {
      world_.Delay();
      if (request(world_.At(group), PartAt(group)) && world_.random.Chance(39, 40)) {
        agreed.Add(group);
      }
    }
    world_.Delay();
    return agreed;
  }
  void Check(GroupSet servers) {
    uint64_t last_seen = 0;
    uint64_t first_missed = UINT64_MAX;
    for (const int server : servers) {
      const View& view = PartAt(server).view;
      const std::vector<uint64_t>& moments = world_.At(server).moments;
      last_seen = std::max(last_seen, moments[view.commits]);
      if (view.commits + 1 < moments.size()) {
        first_missed = std::min(first_missed, moments[view.commits + 1]);
      }
      world_.Expect(view.two_phase == PartAt(kCoordinator).view.two_phase,
                    "a snapshot has a part of a transaction");
    }
    world_.Expect(last_seen < first_missed, "a snapshot has only the later of two commits");
  }

  Servers& world_;
  std::array<Part, 3> parts_;
  std::size_t own_commits_ = 0;
  bool holds_ = false;
};

void ReadCommonSnapshot(Servers& world) {
  CommonReader(world).Read();
}

void CommitAtCoordinator(Servers& world) {
  world.Commit(kCoordinator);
}

}  // namespace

Outcome SimulateSnapshots(uint64_t seed) {
  Servers world(seed);
  world.At(0).owns_chunk = true;
  const int64_t end = world.Now() + 1000;
  int processes = 0;
  for (const auto step : {CommitAtOneGroup, CommitAtOneGroup, CommitAtCoordinator, CommitEverywhere,
                          ReadAtOneGroup, ReadCommonSnapshot, ReadCommonSnapshot}) {
    ++processes;
    world.fibers->Spawn([&, step] {
      for (; world.Now() < end; world.fibers->Pause(1 + world.random.Below(50))) {
        step(world);
      }
      --processes;
    });
  }
  while (processes > 0) {
    world.fibers->Pause(500);
  }
  for (const int group : kBothGroups) {
    world.Expect(world.At(group).barrier.Mark() != 0, "a barrier counts a commit that has ended");
  }
  return world.outcome;
}

}  // namespace pgquorum::sharding::sim
