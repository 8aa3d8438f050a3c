#include "backup/scheduler.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/random.h"
#include "backup/test/fixture.h"

namespace pgquorum::backup {
namespace {

constexpr int64_t kHourUs = 3600 * kSecondUs;

// Three nodes around one record store, with a repository whose archive has no gap.
class ScheduledCluster {
 public:
  ScheduledCluster() {
    facts.now_us = 703 * kDayUs + 3 * kHourUs;  // a Sunday
    facts.schedule = {7 * kDayUs, 0, kDayUs, 2 * kHourUs, JobKind::kTestRestore};
    for (uint64_t id = 1; id <= 3; ++id) {
      facts.runners.push_back({failover::NodeId(id),
                               failover::BootId(id),
                               "n" + std::to_string(id),
                               id == 1,
                               {7, ""},
                               {}});
    }
    archive::Progress progress;
    progress.history = {{}, Timeline(2), At(1)};
    Apply(
        Replace(records, archive::kRecordSpace, archive::kProgressKey, archive::Encode(progress)));
    Apply(Replace(records, kConfigSpace, kRepositoryKey, Encode(Repository{7, "/r", "s", false})));
  }

  bool Apply(const failover::PutRecord& write) { return records.Put(write, ++index_).ok(); }

  void Settle() {
    for (int writes = 0; const auto write = NextWrite(records, facts); ++writes) {
      ASSERT_TRUE(Apply(*write));
      ASSERT_LT(writes, 200);
    }
  }

  std::optional<Job> Running() const {
    std::optional<Job> running;
    for (const auto& [id, job] : BackupState(records).jobs) {
      EXPECT_FALSE(running && job.state == JobState::kRunning);
      running = job.state == JobState::kRunning ? job : running;
    }
    return running;
  }

  // The runner does its work, or finds it done, and stores at most `writes` of its results.
  void Finish(const Job& job, const std::string& error = "", int writes = 100) {
    if (job.takes_backup() && error.empty() &&
        std::ranges::count(taken, job.Token(), &BackupSet::job) == 0) {
      BackupSet& backup = taken.emplace_back(BackupIn(1000 + taken.size()));
      backup.kind = static_cast<BackupKind>(job.kind);
      backup.job = job.Token();
      backup.started_us = facts.now_us;
      backup.wal_end = backup.stop;
      backup.wal_open = true;
    }
    const WorkReport report = {
        "",   0,    error, "", job.takes_backup() && error.empty() ? taken.back().label : "",
        true, taken};
    for (; writes > 0 && Running() == job; --writes) {
      ASSERT_TRUE(Apply(NextResultWrite(records, job, report, facts.now_us)));
    }
  }

  void RunAll() {
    for (Settle(); const std::optional<Job> job = Running(); Settle()) {
      Finish(*job);
    }
  }

  std::string Kinds() const {
    std::string kinds;
    for (const BackupSet& backup : taken) {
      kinds += NameOf(backup.kind)[0];
    }
    return kinds;
  }

  failover::RecordStore records;
  SchedulerFacts facts;
  std::vector<BackupSet> taken;

 private:
  uint64_t index_ = 0;
};

TEST(Scheduler, MissedTimesRunOnce) {
  ScheduledCluster cluster;
  for (const int64_t hours : {0, 22, 1, 72, 24 * 30}) {
    cluster.facts.now_us += hours * kHourUs;
    cluster.RunAll();
  }
  EXPECT_EQ(cluster.Kinds(), "fiif");
  EXPECT_EQ(BackupState(cluster.records).jobs.size(), 6U);  // with two verifications
}

TEST(Scheduler, ADrillRestoresTheNewestBackupWithinItsInterval) {
  ScheduledCluster cluster;
  cluster.facts.schedule = {0, 0, 6 * kHourUs, 0, std::nullopt, 30 * kDayUs};
  const int64_t began_us = cluster.facts.now_us;
  std::vector<int64_t> days;
  for (; cluster.facts.now_us < began_us + 60 * kDayUs; cluster.facts.now_us += 6 * kHourUs) {
    for (cluster.Settle(); const std::optional<Job> job = cluster.Running(); cluster.Settle()) {
      if (!job->takes_backup()) {
        EXPECT_EQ(job->backup, cluster.taken.back().label);
        days.push_back((cluster.facts.now_us - began_us) / kDayUs);
      }
      cluster.Finish(*job, !job->takes_backup() && days.size() == 1 ? "no room" : "");
    }
  }
  EXPECT_EQ(days, (std::vector<int64_t>{27, 30, 57}));
}

TEST(Scheduler, ABackupFallsBackFromAStandbyToThePrimary) {
  for (const bool fails : {true, false}) {
    ScheduledCluster cluster;
    cluster.facts.runners[1].backup_standby = true;
    cluster.Settle();
    const Job first = cluster.Running().value_or(Job());
    EXPECT_EQ(first.node, failover::NodeId(2));
    if (fails) {
      cluster.Apply(
          NextResultWrite(cluster.records, first, {"", 0, "no route", "", "", false, {}}, 0, true));
    } else {
      cluster.facts.runners[1].backup_standby = false;
    }
    cluster.Settle();
    EXPECT_EQ(cluster.Running().value_or(Job()).node, failover::NodeId(1));
    EXPECT_EQ(cluster.Running().value_or(Job()).id, first.id);
  }
}

TEST(Scheduler, AFailureShowsAndIsRetriedLater) {
  ScheduledCluster cluster;
  cluster.Settle();
  cluster.Finish(cluster.Running().value_or(Job()), "disk full");
  cluster.RunAll();
  EXPECT_EQ(FindProblem(BackupState(cluster.records), cluster.facts.runners),
            "job 1 (full) failed: disk full");
  cluster.facts.now_us += kFirstRetryDelayUs;
  cluster.Settle();
  cluster.Finish(cluster.Running().value_or(Job()), "still full");
  for (const char* kinds : {"", "f"}) {
    cluster.facts.now_us += kFirstRetryDelayUs;
    cluster.RunAll();
    EXPECT_EQ(cluster.Kinds(), kinds);
  }
  EXPECT_EQ(FindProblem(BackupState(cluster.records), cluster.facts.runners), "");
}

TEST(Scheduler, OnlyATestRestoreMendsOneThatHasFailed) {
  ScheduledCluster cluster;
  cluster.RunAll();
  const auto problem_after = [&](JobKind kind, const char* label, const char* error = "") {
    Job job = BackupState(cluster.records).NewJob(kind, "dba", cluster.facts.now_us);
    job.backup = label;
    cluster.Apply(StoreJob(cluster.records, job));
    cluster.Settle();
    cluster.Finish(cluster.Running().value_or(Job()), error);
    cluster.RunAll();
    return FindProblem(BackupState(cluster.records), cluster.facts.runners);
  };
  const std::string problem = problem_after(JobKind::kTestRestore, "b1000", "bad page");
  EXPECT_EQ(problem, "job 3 (verify restore) failed: bad page");
  for (std::size_t i = 0; i <= kMaxEndedJobs; ++i) {
    ASSERT_EQ(problem_after(JobKind::kChecksums, "b1000"), problem);
  }
  EXPECT_EQ(problem_after(JobKind::kTestRestore, "b0999"), problem);
  EXPECT_EQ(problem_after(JobKind::kTestRestore, "b1000"), "");
}

TEST(Scheduler, AFailedVerificationMovesWithItsBackup) {
  for (const bool moved : {true, false}) {
    ScheduledCluster cluster;
    for (const char* error : {"", "bad page"}) {  // the backup, and its verification
      cluster.Settle();
      cluster.Finish(cluster.Running().value_or(Job()), error);
    }
    cluster.facts.schedule.verification.reset();
    cluster.Apply(Replace(cluster.records, kConfigSpace, kChangeKey,
                          Encode(RepositoryChange{{8, "/new", "s", false}, ""})));
    for (Runner& runner : cluster.facts.runners) {
      runner.current = runner.candidate = {8, ""};
    }
    if (!moved) {
      cluster.taken.front().label = "another";
    }
    cluster.RunAll();
    EXPECT_EQ(FindProblem(BackupState(cluster.records), cluster.facts.runners),
              moved ? "job 2 (verify restore) failed: bad page" : "");
  }
}

TEST(Scheduler, ARepositoryNeedsEveryNode) {
  ScheduledCluster cluster;
  cluster.RunAll();
  const auto propose = [&](uint64_t id, const std::string& error_of_last) {
    cluster.Apply(Replace(cluster.records, kConfigSpace, kChangeKey,
                          Encode(RepositoryChange{{id, "/new", "s", false}, ""})));
    for (Runner& runner : cluster.facts.runners) {
      EXPECT_EQ(ReadRepository(cluster.records).value_or(Repository()).id, 7U);
      runner.candidate = {id, runner.name == "n3" ? error_of_last : ""};
      cluster.Settle();
    }
    return BackupState(cluster.records);
  };
  const BackupState refused = propose(8, "not mounted");
  EXPECT_EQ(refused.change.value_or(RepositoryChange()).refusal, "node n3: not mounted");
  EXPECT_EQ(refused.backups.size(), 1U);
  const BackupState adopted = propose(9, "");
  EXPECT_EQ(adopted.repository.value_or(Repository()).id, 9U);
  EXPECT_TRUE(adopted.backups.empty() && !adopted.change);
}

// A former primary's write may arrive late, and a runner may die between any two of its writes.
TEST(Scheduler, EachDueTimeCountsOnceUnderFailovers) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    Random random(seed);
    ScheduledCluster cluster;
    for (int hour = 0; hour < 15 * 24 - 2; ++hour, cluster.facts.now_us += kHourUs) {
      const std::optional<failover::PutRecord> late = NextWrite(cluster.records, cluster.facts);
      cluster.Settle();
      if (const std::optional<Job> job = cluster.Running(); job && random.Chance(2, 3)) {
        cluster.Finish(*job, "", static_cast<int>(random.Below(3)));
      }
      if (random.Chance(1, 3)) {
        const uint64_t primary = random.Below(3);
        for (uint64_t i = 0; i < 3; ++i) {
          Runner& runner = cluster.facts.runners[i];
          runner.boot = runner.primary ? failover::BootId(random.Next()) : runner.boot;
          runner.primary = i == primary;
        }
      }
      EXPECT_FALSE(late && cluster.Apply(*late)) << seed;
      cluster.RunAll();
    }
    ASSERT_EQ(cluster.Kinds(), "fiiiiiifiiiiiif") << seed;
  }
}

TEST(Records, ASecondRepositoryIsAppendedAndItsRefusalFits) {
  const Repository both = {8,     "/" + std::string(399, 'a'), std::string(63, 's'),
                           false, "/" + std::string(399, 'b'), true};
  const Repository first = {both.id, both.location, both.stanza, both.encrypted};
  EXPECT_TRUE(Encode(both).starts_with(Encode(first)));
  EXPECT_EQ(Decode<Repository>(Encode(both)), both);
  WorkOrder order;
  order.repository = both;
  EXPECT_EQ(Decode<WorkOrder>(Encode(order)).value_or(WorkOrder()).repository, both);

  failover::RecordStore records;
  ASSERT_TRUE(
      records.Put(Replace(records, kConfigSpace, kChangeKey, Encode(RepositoryChange{both, ""})), 1)
          .ok());
  SchedulerFacts facts;
  facts.runners = {{failover::NodeId(1), {}, "n1", true, {}, {8, std::string(440, 'e')}}};
  const std::string refused = NextWrite(records, facts).value_or(failover::PutRecord()).value;
  EXPECT_EQ(refused.size(), failover::kMaxTextLength);
  EXPECT_EQ(Decode<RepositoryChange>(refused).value_or(RepositoryChange()).repository, both);
}

TEST(Records, StoredFormsStay) {
  using std::string_literals::operator""s;
  EXPECT_EQ(Encode(Repository{7, "/r", "s", true}), "\1\7\0\0\0\0\0\0\0\2\0\0\0/r\1\0\0\0s\1"s);
  Job job;
  job.requested_by = std::string(63, 'u');
  job.backup = std::string(40, 'b');
  job.error = std::string(Job::kMaxErrorBytes, 'e');
  EXPECT_LE(Encode(job).size(), failover::kMaxTextLength);
  EXPECT_EQ(Decode<Job>(Encode(job) + "later"), job);
  EXPECT_EQ(Decode<Job>("\2" + Encode(job).substr(1)), std::nullopt);
}

}  // namespace
}  // namespace pgquorum::backup
