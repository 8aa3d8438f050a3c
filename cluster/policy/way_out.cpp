#include "cluster/policy/way_out.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/failover_attempts.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/partner_status.h"
#include "cluster/failover/region_takeover.h"
#include "cluster/failover/regions.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

using failover::NodeId;

class WayFinder {
 public:
  explicit WayFinder(const failover::CoordinatorInputs& in) : in_(in), cluster_(in.cluster) {
    for (const auto& [id, member] : cluster_.members()) {
      const failover::NodeReport* report = FreshReport(in, id);
      if (!member.data() || (!member.info.voting && !cluster_.IsVoterOfAnyRule(id))) {
        continue;
      }
      if (report == nullptr) {
        down_.insert(id);
      } else if (report->whole) {
        able_.insert(id);
      } else if (report->repair != failover::Repair::kRunning) {
        incomplete_.insert(id);
      }
    }
  }

  std::vector<WayOutStep> Find(bool has_quorum, std::string_view waiting_for) && {
    if (PrimaryServes()) {
      return {};
    }
    if (!has_quorum) {
      RestoreMajority();
    } else if (cluster_.paired() && cluster_.pair().role == failover::PairRole::kStandby) {
      if (PartnerSilence(in_.peers, in_.now) <=
          failover::kPartnerTimeout + PartnerGrace(cluster_.settings())) {
        return {};
      }
      TurnToPartner("it follows cluster " + cluster_.partner().name + ", which does not answer");
    } else if (const std::string why = WhyNoWriter(in_); !why.empty()) {
      TurnToPartner(why);
    } else if (!HaveEveryCommit()) {
      // Nothing that would let a failover begin: in asynchronous mode it would lose those commits.
      HoldTakeover();
      StartDownNodes("it may have commits that no running node has");
      PutDirectoriesBack();
      MendNodes();
    } else {
      AllowFailover();
      FindCandidate();
      FindStandbys();
      GoOnInOneRegion();
      ConfirmFence();
      MendNodes();
    }
    if (steps_.empty()) {
      StartDownNodes("the cluster has no primary");
      AwaitLeader(waiting_for);
    }
    return std::move(steps_);
  }

 private:
  const failover::NodeReport* Appointee() const {
    return FreshReport(in_, cluster_.appointment().node);
  }

  // Only a failover, or a repair, ends this. One that merely restarts is resumed.
  bool PrimaryLost() const {
    return Appointee() == nullptr || !Healthy(*Appointee()) ||
           MajorityLockedOut(in_, /*lasting=*/true);
  }

  // Also one that is impaired: its health tells of that.
  bool PrimaryServes() const {
    return !cluster_.recruiting() && cluster_.appointment().settled && Appointee() != nullptr &&
           Appointee()->boot == cluster_.appointment().boot &&
           Appointee()->pg == failover::PgState::kPrimary && Appointee()->gate_open;
  }

  bool HaveEveryCommit() const {
    // An asynchronous failover does not wait for an impaired primary's WAL. An appointment that is
    // not settled yet has already decided which WAL counts.
    const bool undecided = cluster_.recruiting() || cluster_.appointment().settled;
    return std::ranges::all_of(cluster_.rules(), [&](const failover::Rule& rule) {
      return rule.async && undecided ? able_.contains(rule.primary) && !PrimaryLost()
                                     : rule.Recruited(able_);
    });
  }

  void Start(const failover::Member& member, const std::string& why) {
    steps_.push_back({member.info.name + " does not answer, and " + why,
                      "Start it on " + member.info.listen_host + ", or repair the network to it.",
                      "pgquorum node start --data DIR"});
  }

  void StartDownNodes(const std::string& why) {
    for (const NodeId node : down_) {
      Start(*cluster_.FindMember(node), why);
    }
  }

  void PutDirectoriesBack() {
    for (const NodeId node : incomplete_) {
      steps_.push_back({cluster_.NameOf(node) + " has a data directory that may lack commits",
                        "If its original data directory and state directory still exist, stop it "
                        "and put both back.",
                        ""});
    }
  }

  void RestoreMajority() {
    for (const auto& [id, member] : cluster_.members()) {
      if (member.info.voting && FreshReport(in_, id) == nullptr) {
        Start(member, "this node reaches no majority of the voters");
      }
    }
  }

  void TurnToPartner(const std::string& why) {
    const std::string other = "cluster " + cluster_.partner().name;
    steps_.push_back({"this cluster may not write: " + why,
                      "If " + other +
                          " has a primary, send the clients there. Otherwise start its "
                          "nodes, or repair the network to it.",
                      ""});
  }

  void HoldTakeover() {
    if (TakeoverIsAutomatic(cluster_.settings())) {
      steps_.push_back(
          {"another region takes over after region_failover_timeout, and may lose commits",
           "To keep them, pause automatic failover first.", "pgquorum cluster pause"});
    }
  }

  void GoOnInOneRegion() {
    const auto remote = [this](NodeId node) { return IsRemote(cluster_, *able_.begin(), node); };
    if (cluster_.settings().sync_regions() && able_.size() > cluster_.MinAcks() &&
        std::ranges::none_of(able_, remote)) {
      steps_.push_back({"commits need a second region, and only one answers",
                        "Start the other region's nodes, or go on in this one alone.",
                        "pgquorum config set inter_region_replication async"});
    }
  }

  void AllowFailover() {
    const bool needs_revoke =
        !cluster_.recruiting() && (PrimaryLost() || !cluster_.appointment().settled);
    if (needs_revoke && PrimaryLost() && !cluster_.settings().automatic_failover) {
      steps_.push_back({"automatic failover is paused", "Resume it.", "pgquorum cluster resume"});
    }
    if (needs_revoke && CountFailoverAttempts(cluster_, in_.wall_us).blocked_until_us != 0) {
      steps_.push_back({"max_failover_attempts is reached",
                        "Look at system.failover_history for the cause, and allow another attempt.",
                        "pgquorum cluster reset-attempts"});
    }
  }

  // If all are excluded: the one that has the most WAL, and a delayed one last.
  void FindCandidate() {
    const auto& recruiting = cluster_.recruiting();
    if (!recruiting && !PrimaryLost()) {
      return;
    }
    const auto rank = [this](NodeId node) {
      return std::tuple(TagOf(cluster_, node, "apply_delay").empty(),
                        WalEnd(*FreshReport(in_, node)));
    };
    NodeId best;
    for (const NodeId node : able_) {
      if ((!recruiting && node == cluster_.appointment().node) ||
          !cluster_.FindMember(node)->info.voting) {
        continue;
      }
      const bool exempt =
          recruiting && (node == recruiting->from || node == cluster_.OrderedTarget());
      if ((exempt ? WhyBarred(cluster_, node) : WhyExcluded(cluster_, node)).empty()) {
        return;
      }
      best = !best || rank(node) > rank(best) ? node : best;
    }
    if (best) {
      LiftExclusions(best);
    }
  }

  void LiftExclusions(NodeId node) {
    const std::string name = cluster_.NameOf(node);
    const auto add = [&](const std::string& why, const char* action, const std::string& command) {
      steps_.push_back({"no standby may be promoted; " + name + " " + why, action, command});
    };
    if (IsFenced(cluster_, node)) {
      unfenced_ = node;
      add("is fenced", "Let it return.", "pgquorum node unfence " + name);
    }
    if (IsDrained(cluster_, node)) {
      add("is drained", "Put it back in service.", "pgquorum node undrain " + name);
    }
    if (TagOf(cluster_, node, "nofailover") == "true") {
      add("has the tag nofailover", "Remove the tag.",
          "pgquorum node untag " + name + " nofailover");
    }
    if (!TagOf(cluster_, node, "apply_delay").empty()) {
      add("is a delayed standby", "End the delay.", "pgquorum node untag " + name + " apply_delay");
    }
    if (cluster_.settings().sync_regions() && RegionOf(cluster_, node).empty()) {
      add("is in no region", "Add it to a region.", "");
    }
    if (cluster_.settings().watchdog_mode == failover::Settings::WatchdogMode::kRequired &&
        !WatchdogProblem(cluster_, node).empty()) {
      add("has no usable watchdog", "Repair the device; system.watchdogs has the reason.", "");
    }
  }

  // A primary needs standbys that acknowledge, and a fenced node gets no WAL.
  void FindStandbys() {
    std::vector<NodeId> fenced;
    std::size_t serving = 0;
    for (const NodeId node : able_) {
      if (IsFenced(cluster_, node) && node != unfenced_) {
        fenced.push_back(node);
      } else {
        ++serving;
      }
    }
    if (cluster_.settings().async() || serving > cluster_.MinAcks()) {
      return;
    }
    const std::string why = "too few standbys could acknowledge commits";
    for (const NodeId node : fenced) {
      steps_.push_back({cluster_.NameOf(node) + " is fenced, and " + why, "Let it return.",
                        "pgquorum node unfence " + cluster_.NameOf(node)});
    }
    StartDownNodes(why);
    // The others can be repaired only from a primary.
    if (const std::size_t nodes = serving + fenced.size() + down_.size();
        nodes > 0 && nodes <= cluster_.MinAcks() && !cluster_.recruiting()) {
      steps_.push_back({why, "Allow fewer copies until all nodes are healthy again.",
                        "pgquorum config set minimum_acks " + std::to_string(nodes - 1)});
    }
  }

  void ConfirmFence() {
    if (!cluster_.recruiting() || !FencesByPower(cluster_.settings()) ||
        OldPrimaryStopped(cluster_, in_.peers)) {
      return;
    }
    const NodeId old = cluster_.recruiting()->from;
    const std::string name = cluster_.NameOf(old);
    if (const std::string failure = FenceFailure(cluster_, old); !failure.empty()) {
      steps_.push_back({name + " could not be powered off: " + failure,
                        "Switch its machine off yourself, and only then confirm that.",
                        "pgquorum node confirm-fence " + name});
    }
  }

  void MendNodes() {
    for (const NodeId node : able_) {
      const failover::NodeReport& report = *FreshReport(in_, node);
      const std::string name = cluster_.NameOf(node);
      if (!report.wal_writable) {
        steps_.push_back({name + " cannot write its WAL",
                          "Free or add disk space there, or repair the disk. Delete nothing in "
                          "pg_wal.",
                          ""});
      } else if (const std::string obstacle = ObstacleOf(in_, report); !obstacle.empty()) {
        steps_.push_back({(name + " is of no use as the primary: ").append(obstacle),
                          "Correct that on its machine, and reload or restart its server.", ""});
      }
    }
  }

  // For every state that is not listed, and those that end by themselves.
  void AwaitLeader(std::string_view waiting_for) {
    steps_.push_back(
        {waiting_for.empty() ? "no primary serves yet"
                             : "the Raft leader reports: " + std::string(waiting_for),
         "Wait while that changes. If it does not, correct what the nodes' reasons and server logs "
         "name. Promote no node by hand.",
         ""});
  }

  const failover::CoordinatorInputs& in_;
  const failover::ClusterState& cluster_;
  // The data voters that do not answer, those that can pledge, and those that need a repair first.
  std::set<NodeId> down_;
  std::set<NodeId> able_;
  std::set<NodeId> incomplete_;
  NodeId unfenced_;  // by an earlier step
  std::vector<WayOutStep> steps_;
};

}  // namespace

std::vector<WayOutStep> FindWayOut(const failover::CoordinatorInputs& in, bool has_quorum,
                                   std::string_view waiting_for) {
  return WayFinder(in).Find(has_quorum, waiting_for);
}

}  // namespace pgquorum::consensus
