#include "cachefusion/service/sim/world.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "cachefusion/service/catalog_protocol.h"

namespace pgquorum::fusion::instances_sim {

const char* Name(Point point) {
  constexpr std::array<const char*, static_cast<std::size_t>(Point::kCount)> kNames = {
      "page-recovered",     "bucket-moved",     "power-lost",      "commit-seen",
      "segment-removed",    "lock-granted",     "lock-value-read", "catalog-change-seen",
      "prepared-committed", "prepared-aborted", "grant-retained",  "control-damaged",
      "outage-awaited"};
  return kNames[static_cast<std::size_t>(point)];
}

World::World(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace,
             std::unique_ptr<Scheduler> scheduler)
    : scheduler_(scheduler ? std::move(scheduler) : NewFiberScheduler(~seed)),
      random_(seed),
      trace_(trace),
      cluster_(*scheduler_, random_.Next(), coverage),
      table_(cluster_, 0x500004001, random_.Chance(1, 4) ? 150 : 12),  // a cache holds 64
      dropped_(cluster_, 0x500004002, 2),
      commits_(cluster_),
      catalog_(cluster_),
      locks_(cluster_),
      evicts_(seed % 3 == 0) {
  cluster_.fs.LoseSyncs(bugs.syncs_lost);
}

Status World::Step(Process& process) {
  const bool owner = CatalogProtocol(process.client).owned();
  switch (cluster_.Below(10)) {
    case 0:
      return owner && cluster_.Below(2) == 0 ? dropped_.Remove(process) : locks_.Step(process);
    case 1:
      return owner ? catalog_.Change(process) : catalog_.Read(process);
    case 2:
      return catalog_.Read(process);
    case 3:
      return dropped_.Step(process);
    case 4:
      return commits_.Commit(process);
    case 5:
    case 6:
      return commits_.Read(process);
    default:
      return evicts_ && cluster_.Below(4) == 0 ? table_.Evict(process) : table_.Step(process);
  }
}

void World::Trace(const char* event, const Life& life) {
  if (trace_) {
    std::printf("%" PRIu64 " us: life %" PRIu64 " %s\n", scheduler_->NowUs(),
                life.incarnation().value(), event);
  }
}

void World::Await(const std::function<bool()>& done, std::string_view otherwise) {
  const uint64_t began = scheduler_->NowUs();
  while (!done() && cluster_.violation().empty()) {
    cluster_.Require(scheduler_->NowUs() - began < kPatienceUs, otherwise);
    scheduler_->Pause(random_.Below(1000));
  }
}

void World::StartMissing() {
  for (std::unique_ptr<Life>& life : lives_) {
    if (life == nullptr) {
      life = std::make_unique<Life>(cluster_);
      life->Repeat([this](Process& process) { return Step(process); });
      life->Repeat([this](Process& process) { return Step(process); });
      Trace("joins", *life);
    }
  }
}

// Of every life; it elects a primary if there is none.
void World::AwaitSteps(uint64_t steps) {
  std::map<std::size_t, uint64_t> goals;
  bool has_primary = false;
  for (std::size_t i = 0; i < lives_.size(); ++i) {
    if (lives_[i] != nullptr) {
      goals[i] = lives_[i]->steps() + steps;
      has_primary = has_primary || lives_[i]->primary();
    }
  }
  if (!has_primary && !goals.empty()) {
    Life& elected =
        *lives_[std::next(goals.begin(), static_cast<long>(random_.Below(goals.size())))->first];
    elected.Promote();
    Trace("is promoted", elected);
  }
  const auto reached = [this](const auto& goal) {
    return lives_[goal.first]->steps() >= goal.second;
  };
  Await([&] { return std::ranges::all_of(goals, reached); }, "an instance makes no progress");
}

void World::Kill(bool all) {
  const std::size_t one = random_.Below(lives_.size());
  for (std::size_t i = 0; i < lives_.size(); ++i) {
    if (lives_[i] != nullptr && (all || i == one)) {
      lives_[i]->Kill();
      Trace("is killed", *lives_[i]);
    }
  }
  for (std::unique_ptr<Life>& life : lives_) {
    if (life != nullptr && life->killed()) {
      life.reset();
    }
  }
}

// One slot of a file whose slots are both whole.
void World::DamageControlFile() {
  const InstanceId instance(static_cast<uint8_t>(random_.Between(1, 4)));
  const std::string path = JoinPath(kDirectory, ControlName(instance));
  const Result<std::string> bytes = ReadWhole(cluster_.fs, path, 2 * kControlSlotBytes);
  const auto is_whole = [&](std::size_t offset) {
    return DecodeControl(std::string_view(bytes.value()).substr(offset, kSectorBytes)).ok();
  };
  if (bytes.ok() && is_whole(0) && is_whole(kControlSlotBytes)) {
    const uint64_t slot = random_.Below(2) * kControlSlotBytes;
    cluster_.fs.FlipBit(path, slot * 8 + random_.Below(kSectorBytes * 8));
    cluster_.Hit(Point::kControlDamaged);
  }
}

std::string World::Run() {
  for (int round = 0; round < 4 && cluster_.violation().empty(); ++round) {
    StartMissing();
    if (random_.Chance(1, 4)) {
      lives_[random_.Below(lives_.size())]->FailWrites(static_cast<int>(random_.Between(1, 10)));
    }
    if (round > 0 && random_.Chance(1, 4)) {
      scheduler_->Pause(random_.Below(10'000));  // the next kill meets a recovery or a join
    } else {
      AwaitSteps(random_.Between(5, 30));
    }
    const bool power = random_.Chance(1, 5);
    Kill(power);
    if (power) {
      cluster_.fs.PowerCycle(random_, MemoryLoss::kRandom);
      cluster_.Hit(Point::kPowerLost);
      DamageControlFile();
    } else if (random_.Chance(1, 3)) {
      scheduler_->Pause(random_.Below(5000));
      Kill(false);
    }
    if (random_.Chance(1, 2)) {
      AwaitSteps(5);
    }
  }
  StartMissing();
  AwaitSteps(5);
  std::atomic<bool> read = false;
  lives_[0]->Repeat([&](Process& process) {
    Status status = read ? Status::Ok() : table_.ReadAll(process);
    read = true;
    scheduler_->Pause(1000);
    return status;
  });
  Await([&] { return read.load(); }, "the pages cannot be read");
  Kill(true);
  return cluster_.violation();
}

}  // namespace pgquorum::fusion::instances_sim
