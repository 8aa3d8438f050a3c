#include "sharding/sim/world.h"

#include <deque>
#include <set>

#include "base/random.h"
#include "base/sim/scheduler.h"
#include "sharding/commit.h"
#include "sharding/resolver.h"

namespace pgquorum::sharding::sim {
namespace {

constexpr std::size_t kGroupCount = 3;
constexpr GroupSet kAllGroups = {(1 << kGroupCount) - 1};

// A failover cluster. A deposed primary goes on with its own state, but confirms no write.
template <typename State>
struct Cluster {
  std::deque<State> primaries = {State()};  // by epoch
  State durable;

  std::size_t epoch() const { return primaries.size() - 1; }
  bool Replicate(std::size_t from) {
    durable = from == epoch() ? primaries[from] : durable;
    return from == epoch();
  }
  void FailOver() { primaries.push_back(durable); }
};

struct GroupState {
  std::map<uint64_t, Branch> prepared;
  std::set<uint64_t> committed;
};

// The shared memory of one primary of the coordinator.
struct Memory {
  Coordinator self;
  std::set<uint64_t> running = {};
  std::set<uint64_t> committers = {};  // holders of the commit lock
  std::map<int, uint64_t> doubts = {{0, 1}, {1, 1}, {2, 1}};
  std::map<int, uint64_t> settled = {};
};

struct World {
  explicit World(uint64_t seed) : random(seed), fibers(pgquorum::sim::NewFiberScheduler(seed)) {}

  void Delay() { fibers->Pause(1 + random.Below(random.Chance(1, 12) ? 400 : 10)); }
  bool Delivered() {
    Delay();
    return calm || !random.Chance(1, 30);
  }
  Cluster<GroupState>& Group(int id) { return groups.at(static_cast<std::size_t>(id)); }
  void Expect(bool holds, const char* otherwise) {
    if (!holds && outcome.violation.empty()) {
      outcome.violation = otherwise;
    }
  }

  Random random;
  std::unique_ptr<pgquorum::sim::Scheduler> fibers;
  Cluster<Decisions> coordinator;
  std::deque<Memory> memories = {Memory{{1, 0, 0}}};  // by epoch
  std::array<Cluster<GroupState>, kGroupCount> groups;
  std::map<uint64_t, GroupSet> begun;
  std::set<uint64_t> acknowledged;
  bool calm = false;
  int processes = 0;
  Outcome outcome;
};

// A process on the node that was the coordinator's primary when it began.
class Process final : public CommitHost, public ResolverHost {
 public:
  explicit Process(World& world)
      : world_(world),
        memory_(world.memories.back()),
        decisions_(world.coordinator.primaries.back()) {}

  void Commit() {
    const GroupSet groups = kAllGroups - GroupSet::Of(static_cast<int>(world_.random.Below(4)));
    id_ = world_.begun.size() + 1;
    world_.begun[id_] = groups;
    TwoPhaseCommit commit;
    if (!commit.Prepare(*this, groups) || world_.random.Chance(1, 20)) {
      return commit.Abort(*this);
    }
    decisions_[id_] = inserted_;
    const bool confirmed = WriteWithQuorum();
    commit.Finish(*this, confirmed);
    world_.Delay();
    SetRunning(false);  // the end of a transaction releases its locks
    if (confirmed) {
      world_.acknowledged.insert(id_);
      ++world_.outcome.commits;
    }
  }
  void ResolveOnce() {
    world_.outcome.resolved += Resolve(*this, memory_.self, kAllGroups).resolved;
  }

  void SetRunning(bool running) override { SetMember(memory_.running, running); }
  void SetCommitLock(bool held) override { SetMember(memory_.committers, held); }
  void InsertDecision(GroupSet groups) override { inserted_ = {groups}; }
  bool Prepare(GroupSet groups) override {
    bool all = true;
    for (const int group : groups) {
      Connect(group);
      all = Write(group,
                  [&](GroupState& state) {
                    return state.prepared.emplace(id_, OwnBranch()).second;
                  }) &&
            all;
    }
    return all;
  }
  GroupSet EndBranches(GroupSet groups, bool commit) override {
    GroupSet open;
    for (const int group : groups) {
      if (!EndBranch(group, OwnBranch(), commit)) {
        open.Add(group);
      }
    }
    return open;
  }
  void MarkInDoubt(GroupSet groups) override {
    for (const int group : groups) {
      ++memory_.doubts[group];
    }
  }

  std::optional<uint64_t> Doubt(int group) override {
    const uint64_t doubt = memory_.doubts[group];
    return doubt == memory_.settled[group] ? std::nullopt : std::optional(doubt);
  }
  void Settle(int group, uint64_t doubt) override { memory_.settled[group] = doubt; }
  bool IsRunning(uint64_t transaction) override { return memory_.running.contains(transaction); }
  std::optional<Decisions> ReadDecisions() override {
    return world_.Delivered() ? std::optional(decisions_) : std::nullopt;
  }
  void Forget(const std::vector<uint64_t>& transactions) override {
    for (const uint64_t transaction : transactions) {
      decisions_.erase(transaction);
    }
    WriteWithQuorum();
  }
  bool WriteWithQuorum() override {
    return world_.Delivered() && world_.coordinator.Replicate(memory_.self.epoch);
  }
  std::optional<std::vector<Branch>> ListBranches(int group) override {
    Connect(group);
    if (!world_.Delivered()) {
      return std::nullopt;
    }
    std::vector<Branch> branches;
    for (const auto& [id, branch] : world_.Group(group).primaries[servers_[group]].prepared) {
      branches.push_back(branch);
    }
    world_.Delay();
    return branches;
  }
  bool EndBranch(int group, const Branch& branch, bool commit) override {
    return Write(group, [&](GroupState& state) {
      return state.prepared.erase(branch.transaction) == 1 &&
             (!commit || state.committed.insert(branch.transaction).second);
    });
  }
  bool WriteWithQuorum(int group) override {
    return Write(group, [](GroupState&) { return true; });
  }

 private:
  Branch OwnBranch() const { return {memory_.self.id, memory_.self.epoch, id_}; }
  void SetMember(std::set<uint64_t>& set, bool member) {
    world_.Delay();
    set.erase(id_);
    if (member) {
      set.insert(id_);
    }
  }
  void Connect(int group) {
    const std::size_t epoch = world_.Group(group).epoch();
    servers_[group] = !world_.calm && epoch > 0 && world_.random.Chance(1, 15) ? epoch - 1 : epoch;
  }
  template <typename Change>
  bool Write(int group, Change change) {
    Cluster<GroupState>& cluster = world_.Group(group);
    return world_.Delivered() && change(cluster.primaries[servers_[group]]) && world_.Delivered() &&
           cluster.Replicate(servers_[group]) && world_.Delivered();
  }

  World& world_;
  Memory& memory_;
  Decisions& decisions_;
  std::map<int, std::size_t> servers_;  // by group: the epoch of the connection's server
  uint64_t id_ = 0;
  Decision inserted_;
};

// After an accepted loss, an older branch may wait for the administrator.
void CheckAtomicity(World& world) {
  for (const auto& [id, groups] : world.begun) {
    int committed = 0;
    int missing = 0;
    for (const int group : groups) {
      const GroupState& state = world.Group(group).primaries.back();
      const auto branch = state.prepared.find(id);
      if (branch == state.prepared.end() ||
          branch->second.epoch >= world.memories.back().self.lossless_since) {
        ++(state.committed.contains(id) ? committed : missing);
        world.Expect(world.processes > 0 || branch == state.prepared.end(), "a branch is left");
      }
    }
    world.Expect(missing == 0 || committed == 0, "a part of a transaction is visible");
    world.Expect(missing == 0 || !world.acknowledged.contains(id),
                 "an acknowledged commit is missing");
  }
}

void Read(World& world) {
  const Memory& memory = world.memories.back();
  if (memory.committers.empty() && memory.doubts == memory.settled) {
    ++world.outcome.reads;
    CheckAtomicity(world);
  }
}

void FailOver(World& world, bool may_lose) {
  if (world.random.Chance(2, 3)) {
    return world.groups.at(world.random.Below(kGroupCount)).FailOver();
  }
  Coordinator next = world.memories.back().self;
  ++next.epoch;
  if (may_lose && world.random.Chance(1, 2)) {
    world.coordinator.durable.clear();
    next.lossless_since = next.epoch;
  }
  world.coordinator.FailOver();
  world.memories.push_back({next});
}

void Repeat(World& world, uint64_t pause_us, std::function<void()> step) {
  ++world.processes;
  world.fibers->Spawn([&world, pause_us, step = std::move(step)] {
    for (; !world.calm; world.fibers->Pause(1 + world.random.Below(pause_us))) {
      step();
    }
    --world.processes;
  });
}

}  // namespace

Outcome Simulate(uint64_t seed) {
  World world(seed);
  for (int session = 0; session < 2; ++session) {
    Repeat(world, 800, [&] { Process(world).Commit(); });
  }
  Repeat(world, 50, [&] { Process(world).ResolveOnce(); });
  Repeat(world, 200, [&] { Read(world); });
  Repeat(world, 2000, [&] { FailOver(world, seed % 4 == 0); });
  world.fibers->Pause(15'000);
  for (world.calm = true; world.processes > 0;) {
    world.Delay();
  }
  Process(world).ResolveOnce();
  Process(world).ResolveOnce();
  CheckAtomicity(world);
  world.Expect(world.coordinator.primaries.back().empty(), "a decision is kept for ever");
  return world.outcome;
}

}  // namespace pgquorum::sharding::sim
