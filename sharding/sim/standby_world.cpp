#include "sharding/sim/standby_world.h"

#include <deque>
#include <map>
#include <set>
#include <vector>

#include "base/random.h"
#include "base/sim/scheduler.h"
#include "sharding/catalog_version.h"
#include "sharding/deadlocks.h"
#include "sharding/standby_bug.h"

namespace pgquorum::sharding::sim {
namespace standbys {
namespace {

constexpr GroupSet kBothGroups = {3};

struct Catalogs {
  int changes = 0;
  std::map<int, uint64_t> versions;
};

// A deposed one goes on, with a standby that follows it.
struct Primary {
  Catalogs catalogs;
  Catalogs replayed;
  int sequence = 0;
  int lockers = 0;
  int running_changes = 0;
  GroupSet revoked = {};
};

struct Group {
  uint64_t version = 1;
  std::size_t epoch = 0;
  std::set<int> admitted;
  std::multiset<int> rows;  // the transactions that wrote them

  bool Accepts(std::size_t presented) {
    if (presented > epoch) {
      epoch = presented;
      admitted.clear();
    }
    return presented == epoch || PGQUORUM_STANDBY_BUG(kEpochIgnored);
  }
};

struct System {
  explicit System(uint64_t seed) : random(seed), fibers(pgquorum::sim::NewFiberScheduler(seed)) {}

  void Delay() { fibers->Pause(1 + random.Below(random.Chance(1, 10) ? 400 : 30)); }
  void Expect(bool holds, const char* violation) {
    outcome.violation = holds ? outcome.violation : violation;
  }
  std::size_t epoch() const { return primaries.size() - 1; }
  std::size_t AnyEpoch() { return epoch() - (epoch() > 0 && random.Chance(1, 4) ? 1 : 0); }
  int AnyGroup() { return static_cast<int>(random.Below(2)); }

  Random random;
  std::unique_ptr<pgquorum::sim::Scheduler> fibers;
  std::deque<Primary> primaries = {Primary()};
  std::map<int, Group> groups;
  int durable_sequence = 0;
  std::set<int> drawn;
  int transactions = 0;
  Outcome outcome;
};

class PrimaryProcess final : ChangeHost, PublicationHost {
 public:
  PrimaryProcess(System& system, std::size_t epoch)
      : system_(system), epoch_(epoch), own_(system.primaries[epoch]) {}

  void Change() {
    PrepareChange(*this);
    ++own_.running_changes;
    system_.Delay();
    own_.catalogs.changes += epoch_ == system_.epoch() && system_.random.Chance(3, 4) ? 1 : 0;
    --own_.running_changes;
    own_.lockers -= locks_;
  }
  void Publish() { PublishVersion(*this, system_.AnyGroup()); }

 private:
  void LockChanges() override { own_.lockers += ++locks_; }
  GroupSet AnnouncedGroups() override { return kBothGroups - own_.revoked; }

  void Revoke(int id) override {
    system_.Delay();
    Group& group = system_.groups[id];
    if (!group.Accepts(epoch_)) {
      return;
    }
    ++group.version;
    const std::set<int> admitted = group.admitted;
    system_.Delay();
    std::erase_if(group.admitted, [&](int transaction) { return admitted.contains(transaction); });
    own_.revoked.Add(id);
  }

  uint64_t UnpublishedVersion(int id) override {
    system_.Delay();
    Group& group = system_.groups[id];
    return group.Accepts(epoch_) && group.version != own_.catalogs.versions[id] ? group.version : 0;
  }

  bool Announce(int id) override {
    system_.Delay();
    own_.revoked = own_.lockers == 0 ? own_.revoked - GroupSet::Of(id) : own_.revoked;
    return own_.lockers == 0;
  }

  void Store(int id, uint64_t version) override {
    system_.Delay();
    own_.catalogs.versions[id] = version;
  }

  System& system_;
  std::size_t epoch_;
  Primary& own_;
  int locks_ = 0;
};

class StandbyTransaction final : AdmissionHost {
 public:
  explicit StandbyTransaction(System& system)
      : system_(system), epoch_(system.AnyEpoch()), id_(++system.transactions) {}

  void Run() {
    GroupSet needed = GroupSet::Of(system_.AnyGroup());
    needed.Add(system_.AnyGroup());
    DrawValue();
    if (Attempt(needed) && system_.random.Chance(1, 10) && PGQUORUM_STANDBY_BUG(kCommitRepeated)) {
      Attempt(needed);
    }
    for (const int group : needed) {
      const std::size_t rows = system_.groups[group].rows.count(id_);
      system_.Expect(rows <= 1, "a transaction has committed twice");
      system_.Expect(rows == system_.groups[needed.front()].rows.count(id_),
                     "a transaction has committed in part");
      system_.groups[group].admitted.erase(id_);
    }
  }

 private:
  void DrawValue() {
    const int value = ++system_.primaries[epoch_].sequence;
    system_.Delay();
    if (epoch_ == system_.epoch()) {
      system_.durable_sequence = system_.primaries[epoch_].sequence;
    } else if (!PGQUORUM_STANDBY_BUG(kRangeNotDurable)) {
      return;
    }
    system_.Expect(system_.drawn.insert(value).second, "a sequence has repeated a value");
  }

  bool Attempt(GroupSet needed) {
    Catalogs planned = system_.primaries[epoch_].replayed;
    system_.Delay();
    if (PGQUORUM_STANDBY_BUG(kVersionAfterPlan)) {
      planned.versions = system_.primaries[epoch_].replayed.versions;
    }
    GroupSet held;
    for (const int group : needed) {
      group_ = &system_.groups[group];
      if (!StandbyMayUse(group, held) || !group_->Accepts(epoch_) ||
          !Admit(*this, planned.versions[group])) {
        return false;
      }
      held.Add(group);
    }
    for (const int group : held) {
      system_.Delay();
      if (locked_ && !system_.groups[group].admitted.contains(id_)) {
        return false;  // the group has ended the connection
      }
      const Primary& primary = system_.primaries.back();
      system_.Expect(planned.changes == primary.catalogs.changes && primary.running_changes == 0,
                     "a transaction has committed with outdated catalogs");
      system_.groups[group].rows.insert(id_);
    }
    ++system_.outcome.commits;
    return true;
  }

  void SetAdmitted(bool admitted) override {
    locked_ = admitted;
    if (admitted) {
      group_->admitted.insert(id_);
    } else {
      group_->admitted.erase(id_);
    }
  }
  uint64_t Version() override {
    system_.Delay();
    return group_->version;
  }

  System& system_;
  std::size_t epoch_;
  int id_;
  Group* group_ = nullptr;
  bool locked_ = false;
};

// The primary's sessions wait in a row, each at another group and through any number of standbys.
void SearchDeadlock(System& system) {
  const auto sessions = static_cast<int32_t>(system.random.Between(2, 4));
  const bool cycle = system.random.Chance(1, 2);
  WaitGraph graph;
  for (int32_t session = cycle ? 1 : 2; session <= sessions; ++session) {
    GroupWaits waits;
    int32_t last = session;
    for (auto standby = -static_cast<int32_t>(system.random.Below(4)); standby < 0; ++standby) {
      waits.emplace(std::exchange(last, standby), standby);
    }
    waits.emplace(last, session % sessions + 1);
    for (const auto& [waiter, holder] : BypassStandbys(waits)) {
      graph.insert({{0, waiter}, {0, holder}, true});
    }
  }
  system.Expect(ChooseVictim(graph, graph).has_value() == cycle, "a deadlock is misjudged");
}

void LoseAPrimary(System& system) {
  if (system.random.Chance(1, 2)) {
    const Primary& old = system.primaries.back();
    system.primaries.push_back({old.catalogs, old.replayed, system.durable_sequence});
    return;
  }
  Group& group = system.groups[system.AnyGroup()];
  group.version = system.random.Next();
  group.admitted.clear();
}

}  // namespace
}  // namespace standbys

Outcome SimulateStandbys(uint64_t seed) {
  standbys::System system(seed);
  int processes = 0;
  const uint64_t end_us = system.fibers->NowUs() + 15'000;
  const auto repeat = [&](uint64_t pause_us, const std::function<void()>& step) {
    ++processes;
    system.fibers->Spawn([&, pause_us, step] {
      while (system.fibers->NowUs() < end_us) {
        system.fibers->Pause(1 + system.random.Below(pause_us));
        step();
      }
      --processes;
    });
  };
  for (int twice = 0; twice < 2; ++twice) {
    repeat(50, [&] { standbys::StandbyTransaction(system).Run(); });
    repeat(4000, [&] { standbys::PrimaryProcess(system, system.epoch()).Change(); });
  }
  repeat(50, [&] { standbys::PrimaryProcess(system, system.AnyEpoch()).Publish(); });
  repeat(seed % 2 == 0 ? 50 : 1000, [&] {
    standbys::Primary& primary = system.primaries[system.AnyEpoch()];
    primary.replayed = primary.catalogs;
  });
  repeat(6000, [&] { standbys::LoseAPrimary(system); });
  standbys::SearchDeadlock(system);
  while (processes > 0) {
    system.Delay();
  }
  return system.outcome;
}

}  // namespace pgquorum::sharding::sim
