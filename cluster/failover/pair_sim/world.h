// A pair of clusters whose nodes, sites and link fail while administrators move the primary role.
#pragma once

#include <map>
#include <set>
#include <string_view>

#include "base/sim/coverage.h"
#include "cluster/failover/pair_sim/site.h"

namespace pgquorum::failover::pair_sim {

struct WorldBugs {
  bool unconfirmed_sent = false;  // the partner gets WAL that the quorum lacks
};
std::vector<std::string> BugNames();
bool EnableBug(std::string_view name, WorldBugs& world);

enum class Point : uint8_t {
  kSwitchedOver,
  kCalledOff,
  kOfferRefused,
  kTailFetched,
  kForced,
  kDeposed,
  kRewound,
  kAwaitedPartner,
  kCount
};
const char* Name(Point point);
using Coverage = pgquorum::sim::Coverage<Point>;

class World {
 public:
  World(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace)
      : random_(seed), bugs_(bugs), coverage_(coverage), trace_(trace) {}

  // Empty, or the promise that was broken.
  std::string Run();

 private:
  struct Side : Site {
    Wal promised;  // what it has acknowledged or shown; its next primary must have it
    std::set<uint64_t> acknowledged;  // by WalRecord::uid, until a rewind has saved it
    TimeNs deaf_until = 0;
  };
  struct Answer {
    TimeNs arrives = 0;
    BootId asker;
    PartnerStatus status;
  };

  Side& Other(const Side& side) { return sides_.at(&side == sides_.data() ? 1 : 0); }
  TimeNs Soon(uint64_t most_ms) { return now_ + static_cast<TimeNs>(random_.Below(most_ms)) * kMs; }
  void Fail(const std::string& what) { failure_ = failure_.empty() ? what : failure_; }

  void Tick();
  void RunUntil(TimeNs end);
  void CheckRewind(Side& side, const Server& server, const Server& source, NodeId source_id);
  void StepServer(Side& side, Server& server);
  const Server* SourceOf(Side& side, const Server& server, NodeId node);
  void Stream(Side& side, Server& server);
  void Write(Side& side, Server& primary);
  void Poll(Side& side, Server& asker, const Server& asked);
  bool Commit(Side& side, const Command& command);
  void CheckRoleChange(Side& side, const PairState& before, const ChangePair& change);
  bool Order(Side& side, Result<ChangePair> (*plan)(const CoordinatorInputs&));
  void Disturb();
  void LoseSite(Side& lost);
  bool Heal();

  Random random_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool trace_;
  TimeNs now_ = 1'000'000 * kMs;
  std::array<Side, 2> sides_;
  std::map<std::pair<const Server*, const Server*>, Answer> answers_;
  std::set<Timeline> assigned_;
  bool chaos_ = false;
  bool unfenced_ = false;  // a promotion was forced beside a cluster that may write
  std::string failure_;
};

}  // namespace pgquorum::failover::pair_sim
