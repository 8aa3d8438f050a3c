#include "backup/archive/test/simulation.h"

#include <algorithm>
#include <array>
#include <map>

#include "base/random.h"
#include "backup/archive/test/fixture.h"
#include "backup/catalog.h"

namespace pgquorum::archive {
namespace {

constexpr int kFaultySteps = 300;
constexpr int kHealingSteps = 600;

struct SimNode {
  bool up = true;
  History history{{}, Timeline(1), At(1, 8)};
  Listing wal;
  failover::NodeReport report;
};

// Where `own` leaves `other`, or ends.
Lsn CommonEnd(const History& own, const History& other) {
  Progress progress;
  progress.history = own;
  progress.Follow(other, 1);
  return std::min(progress.position(), other.end);
}

History CutAt(History history, Lsn end) {
  while (!history.ancestors.empty() && history.ancestors.back().end > end) {
    history.timeline = history.ancestors.back().timeline;
    history.ancestors.pop_back();
  }
  history.end = end;
  return history;
}

class World {
 public:
  World(uint64_t seed, Bug bug) : random_(seed), bug_(bug) {
    clones_ = random_.Chance(1, 3);
    loses_ = random_.Chance(1, 4);
    max_hold_ = random_.Chance(1, 4) ? 6 * kSize : 0;
    paired_ = !loses_ && random_.Chance(1, 2);
    Promote(0);
  }

  std::string Run() {
    for (int step = 0; step < kFaultySteps + kHealingSteps && violation_.empty(); ++step) {
      faulty_ = step < kFaultySteps;
      now_ += 1000 * failover::kMs;
      if (faulty_ && progress_) {
        Disturb();
      }
      for (SimNode& node : nodes_) {
        node.up = node.up || !faulty_ || random_.Chance(1, 30);
        const bool slow = loses_ && faulty_ && &node == &nodes_.back();
        if (&node != &primary() && node.up && random_.Chance(1, slow ? 30 : 3)) {
          Replicate(node);
        }
      }
      if (paired_ && random_.Chance(1, 3)) {
        FeedStandbyCluster();
      }
      if (step < kFaultySteps + kHealingSteps / 2 && (faulty_ || step % 100 == 0)) {
        Write(faulty_ ? random_.Below(kSize / 2) : kSize);
      }
      RunWorker();
      RunArchiver();
      RunRaft();
    }
    CheckArchive();
    CheckRestores();
    return violation_;
  }

 private:
  SimNode& primary() { return nodes_[primary_]; }
  std::string NameAt(Lsn lsn) { return SegmentFileName(primary().history, lsn, kSize); }

  void Require(bool condition, const std::string& what) {
    violation_ = condition || !violation_.empty() ? violation_ : what;
  }

  void Write(uint64_t bytes) {
    SimNode& node = primary();
    const Lsn end = node.history.end + bytes;
    for (Lsn at = SegmentStart(node.history.end, kSize); at + kSize <= end; at = at + kSize) {
      node.wal.files.insert(NameAt(at));
      node.wal.ready.insert(NameAt(at));
    }
    node.history.end = end;
  }

  static void RemoveWal(SimNode& node, Lsn from, Lsn to) {
    for (auto* names : {&node.wal.files, &node.wal.ready, &node.wal.done}) {
      std::erase_if(*names, [&](const std::string& name) {
        const WalFile file = ParseWalFile(name, kSize);
        return file.kind == WalFile::Kind::kSegment && file.start >= from && file.start < to;
      });
    }
  }

  void Clone(SimNode& node) {
    node.wal = {};
    node.history = primary().history;
    cloned_ = true;
  }

  // Rewinds first where needed.
  void Replicate(SimNode& node) {
    const History& source = primary().history;
    const Lsn common = CommonEnd(node.history, source);
    RemoveWal(node, SegmentStart(common, kSize), Lsn(UINT64_MAX));
    const Lsn end(random_.Chance(1, 2) ? source.end.value()
                                       : random_.Between(common.value(), source.end.value()));
    for (Lsn at = SegmentStart(common, kSize); at + kSize <= end; at = at + kSize) {
      if (!primary().wal.files.contains(NameAt(at))) {
        return Clone(node);
      }
      node.wal.files.insert(NameAt(at));
      node.wal.done.insert(NameAt(at));
    }
    node.history = CutAt(source, end);
  }

  void Checkpoint(SimNode& node) {
    Lsn keep = HoldFrom(progress_->position(), node.history.end, max_hold_, kSize);
    if (bug_ == Bug::kNoHold && &node != &primary()) {
      keep = node.history.end;
    }
    for (const SimNode& member : nodes_) {  // their slots
      keep = std::min(keep, CommonEnd(member.history, primary().history));
    }
    if (paired_) {
      keep = std::min(keep, CommonEnd(partner_.history, primary().history));
    }
    RemoveWal(node, Lsn(), SegmentStart(keep, kSize));
  }

  void FeedStandbyCluster() {
    Replicate(partner_);
    mirrored_ = random_.Chance(1, 2) ? progress_ : mirrored_;
    if (mirrored_) {
      const Lsn end = partner_.history.end;
      const Lsn keep = bug_ == Bug::kStandbyClusterHoldsNothing
                           ? end
                           : HoldFrom(mirrored_->position(), end, max_hold_, kSize);
      RemoveWal(partner_, Lsn(), SegmentStart(keep, kSize));
    }
  }

  void SwitchClusters() {
    while (partner_.history != primary().history) {
      Replicate(partner_);
    }
    const SimNode demoted = primary();
    nodes_.fill(partner_);
    partner_ = demoted;
    std::swap(progress_, mirrored_);
    Promote(0);
  }

  void TakeBackup() {
    backup::BackupSet& taken = backups_.emplace_back();
    taken.timeline = primary().history.timeline;
    taken.start = primary().history.end;
    Write(random_.Between(1, kSize));
    taken.stop = primary().history.end;
  }

  void Promote(std::size_t index) {
    primary_ = index;
    History& history = primary().history;
    history.ancestors.push_back({history.timeline, history.end});
    highest_ = highest_ + static_cast<uint32_t>(random_.Between(1, 3));
    history.timeline = highest_;
    primary().wal.ready.insert(HistoryFileName(highest_));
    policy_ = Policy();
    task_ = {};
    confirmed_ = Lsn();
  }

  void FailOver() {
    const std::size_t a = (primary_ + 1) % 3;
    const std::size_t b = (primary_ + 2) % 3;
    if (!nodes_[a].up || !nodes_[b].up) {
      return;
    }
    const auto reach = [this](std::size_t i) {
      return failover::Position{nodes_[i].history.timeline, nodes_[i].history.end};
    };
    primary().up = random_.Chance(1, 2);
    const bool loss = loses_ && random_.Chance(1, 2);
    lost_ = lost_ || loss;
    Promote((reach(a) >= reach(b)) != loss ? a : b);
  }

  void Disturb() {
    SimNode& node = nodes_[random_.Below(3)];
    const uint64_t fault = random_.Below(100);
    if (fault < 4) {
      FailOver();
    } else if (fault < 6) {
      archive_down_ = !archive_down_;
    } else if (fault < 8) {
      policy_ = Policy();  // the worker restarts
    } else if (fault < 10 && clones_ && &node != &primary()) {
      Clone(node);
    } else if (fault < 30) {
      Checkpoint(node);
    } else if (fault < 31 && mirrored_) {
      SwitchClusters();
    } else if (fault < 33) {
      TakeBackup();
    }
  }

  Facts Gather() {
    const History& history = primary().history;
    Facts facts;
    for (SimNode& node : nodes_) {
      if (&node == &primary()) {
        continue;
      }
      if (node.history.timeline == history.timeline) {
        confirmed_ = std::max(confirmed_, bug_ == Bug::kNoQuorum ? history.end : node.history.end);
      }
      node.report.pg = failover::PgState::kStandby;
      node.report.history = node.history;
      Lsn& floor = node.report.wal_floor = SegmentStart(node.history.end, kSize);
      while (node.wal.files.contains(SegmentFileName(node.history, floor - kSize, kSize))) {
        floor = floor - kSize;
      }
      if (node.up || bug_ != Bug::kSilentPeerIgnored) {
        const failover::NodeId id(static_cast<uint64_t>(&node - nodes_.data()));
        facts.peers.push_back({id, "peer", node.up ? &node.report : nullptr});
      }
    }
    facts.now = now_;
    facts.segment_size = kSize;
    facts.max_hold = max_hold_;
    facts.history = history;
    facts.confirmed = confirmed_;
    facts.primary = facts.records = true;
    facts.progress = progress_;
    if (bug_ == Bug::kNoFallBack && facts.progress) {
      facts.progress->history.timeline = history.timeline;
    }
    return facts;
  }

  void MarkDone(const std::string& name) {
    primary().wal.ready.erase(name);
    primary().wal.done.insert(name);
  }

  void RunWorker() {
    const Facts facts = Gather();
    if (!facts.confirmed) {
      return;
    }
    if (policy_.NeedsSurvey(facts)) {
      for (const std::string& name : policy_.Survey(facts, primary().wal)) {
        MarkDone(name);
      }
    }
    const std::set<std::string>& ready = primary().wal.ready;
    if (task_.kind == TaskKind::kWait && !ready.empty()) {
      const auto history = std::find_if(ready.begin(), ready.end(),
                                        [](const auto& name) { return name.ends_with("history"); });
      offered_ = history == ready.end() ? *ready.begin() : *history;
      task_ = policy_.Next(facts, offered_);
    }
    if (std::optional<Progress> next = policy_.Update(facts); next && !proposal_) {
      CheckGap(*next);
      proposal_ = next;
      proposed_on_ = highest_;
    }
  }

  Outcome Push() {
    const WalFile file = ParseWalFile(task_.file, kSize);
    if (file.kind == WalFile::Kind::kSegment && !primary().wal.files.contains(task_.file)) {
      return Outcome::kMissing;
    }
    if (faulty_ && archive_down_) {
      return bug_ == Bug::kFailureIgnored ? Outcome::kDone : Outcome::kFailed;
    }
    const bool empty = task_.kind == TaskKind::kPushEmpty;
    if ((bug_ == Bug::kNoEmptyHistory && empty) ||
        (bug_ == Bug::kOnlyReadyFiles && primary().wal.done.contains(task_.file))) {
      return Outcome::kDone;
    }
    Require(!empty || archive_.contains(HistoryFileName(file.timeline + 1)),
            "an empty history file is the newest that recovery finds");
    archive_[task_.file] = empty;
    if (file.kind == WalFile::Kind::kSegment) {
      contents_[task_.file] = primary().history;
    } else if (lost_ && file.timeline == highest_) {
      CheckRestores();  // the archive has just changed its history
    }
    return Outcome::kDone;
  }

  void RunArchiver() {
    if (task_.kind == TaskKind::kWait || (faulty_ && random_.Chance(1, 4))) {
      return;
    }
    const Task task = task_;
    if (task.kind == TaskKind::kRelease) {
      MarkDone(task.file);
    } else if (task.kind == TaskKind::kFetch) {
      const SimNode& source = nodes_[task.source.value()];
      const bool served = source.up && source.wal.files.contains(task.file);
      if (served) {
        primary().wal.files.insert(task.file);
      }
      policy_.Finish(task, offered_, served ? Outcome::kDone : Outcome::kFailed, "", Gather());
    } else {
      policy_.Finish(task, offered_, Push(), "", Gather());
    }
    task_ = {};
  }

  void RunRaft() {
    if (proposal_ && (!faulty_ || random_.Chance(2, 3))) {
      if (proposed_on_ == highest_) {  // the epoch fence
        progress_ = DecodeProgress(Encode(*proposal_));
      }
      proposal_.reset();
    }
  }

  void CheckGap(const Progress& next) {
    if (!progress_ || next.gap_serial == progress_->gap_serial) {
      return;
    }
    const Gap& gap = next.gaps.back();
    if (gap.reason == Gap::Reason::kHoldExceeded) {
      Require(max_hold_ != 0 && primary().history.end - gap.end >= max_hold_, "given up too early");
      return;
    }
    // A mirrored position lags, so a cluster can miss a segment that it has archived itself.
    const bool archived = paired_ && archive_.contains(NameAt(gap.end - kSize));
    Require(cloned_ || lost_ || max_hold_ != 0 || archived,
            "WAL was lost although no node was cloned");
    for (const SimNode& node : nodes_) {
      Require(!node.wal.files.contains(NameAt(gap.end - kSize)) || node.report.wal_floor >= gap.end,
              "a segment was given up that a member can serve");
    }
  }

  void CheckRestores() {
    const History& history = primary().history;
    backup::Catalog catalog{kSize, history, {}, backups_, false, {}};
    for (const auto& [name, content] : contents_) {
      const Lsn start = ParseWalFile(name, kSize).start;
      catalog.wal_files[bug_ == Bug::kOlderTimelineServed ? NameAt(start) : name] = name;
    }
    catalog.TraceWal();
    for (const backup::BackupSet& one : catalog.backups) {
      if (!one.restorable() && bug_ != Bug::kBackupCountsAtOnce) {
        continue;
      }
      for (const std::string& name : catalog.Segments(one.start, std::max(one.stop, one.wal_end))) {
        if (!catalog.wal_files.contains(name)) {
          return Require(false, "a restore lacks " + name);
        }
        Require(CommonEnd(contents_.at(catalog.wal_files.at(name)), history) >=
                    ParseWalFile(name, kSize).start + kSize,
                "a restore replays abandoned WAL");
      }
      Require(history.EndOf(one.timeline) >= one.stop, "an abandoned backup counts");
    }
  }

  void CheckArchive() {
    if (!progress_) {
      return Require(false, "nothing was recorded");
    }
    const History& history = primary().history;
    for (const auto& [name, empty] : archive_) {
      const WalFile file = ParseWalFile(name, kSize);
      const bool survives = file.kind == WalFile::Kind::kSegment
                                ? name == NameAt(file.start)
                                : static_cast<bool>(history.EndOf(file.timeline)) != empty;
      Require(lost_ || survives, name + " is not of the surviving history");
    }
    for (Timeline id(2); id <= history.timeline; ++id) {
      Require(archive_.contains(HistoryFileName(id)), HistoryFileName(id) + " is missing");
    }
    for (Lsn at = progress_->origin.lsn; at + kSize <= history.end; at = at + kSize) {
      const auto covers = [at](const Gap& gap) { return gap.start <= at && at < gap.end; };
      Require(archive_.contains(NameAt(at)) ||
                  std::any_of(progress_->gaps.begin(), progress_->gaps.end(), covers),
              NameAt(at) + " is missing");
    }
    Require(primary().wal.ready.empty() && progress_->problem.empty(), "it does not come to rest");
  }

  Random random_;
  Bug bug_;
  bool clones_ = false;  // which faults this seed has
  bool loses_ = false;
  bool paired_ = false;
  uint64_t max_hold_ = 0;
  bool cloned_ = false;  // ... and which have happened
  bool lost_ = false;
  bool faulty_ = true;
  failover::TimeNs now_ = 0;

  std::array<SimNode, 3> nodes_;
  SimNode partner_;  // any node of the standby cluster
  std::optional<Progress> mirrored_;
  std::size_t primary_ = 0;
  Timeline highest_{1};
  Lsn confirmed_;
  Policy policy_;
  std::string offered_;
  Task task_;
  std::optional<Progress> progress_;
  std::optional<Progress> proposal_;
  Timeline proposed_on_;
  std::map<std::string, bool> archive_;      // name -> it is empty
  std::map<std::string, History> contents_;  // of the segments
  std::vector<backup::BackupSet> backups_;
  bool archive_down_ = false;
  std::string violation_;
};

}  // namespace

std::string Simulate(uint64_t seed, Bug bug) {
  return World(seed, bug).Run();
}

}  // namespace pgquorum::archive
