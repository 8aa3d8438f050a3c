// Which file may be archived now (docs/design/0049-backup.md).
//
// PostgreSQL's archiver offers one file at a time and keeps offering it until it is released.
// Meanwhile it carries out tasks, one at a time, which may concern other files.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/archive/progress.h"
#include "backup/archive/task.h"
#include "cluster/failover/report.h"

namespace pgquorum::archive {

// Another data node.
struct Peer {
  failover::NodeId id;
  std::string name;
  const failover::NodeReport* report = nullptr;  // null: it does not answer
};

struct Facts {
  failover::TimeNs now = 0;
  int64_t unix_us = 0;
  uint64_t segment_size = 0;
  uint64_t max_hold = 0;  // bytes; 0: no limit
  History history;        // this node's, which is the settled one
  Lsn confirmed;          // the end of a record that survives every lossless failover
  bool primary = false;
  bool records = false;   // this node is the primary, and all members can store the progress
  bool always = false;    // archive_mode = always: this node archives every file that it gets
  bool unmarked = false;  // archive_mode = off: no status file tells of a backlog
  bool paused = false;    // no task may start, because a successor may take over
  std::optional<Progress> progress;
  std::vector<Peer> peers;
  failover::TimeNs stall_timeout = 60'000 * failover::kMs;
};

// The names in pg_wal, and those with a status file.
struct Listing {
  std::set<std::string> files;
  std::set<std::string> ready;
  std::set<std::string> done;
};

struct Task {
  TaskKind kind = TaskKind::kWait;
  std::string file = {};
  failover::NodeId source = {};  // kFetch
  bool operator==(const Task&) const = default;
};

class Policy {
 public:
  static constexpr int kFailuresToReport = 3;

  // While this is true, Survey() must precede Update() and Next().
  bool NeedsSurvey(const Facts& facts) const;
  // `listing` is newer than `facts`. Returns the ready files that are not to be archived.
  std::vector<std::string> Survey(const Facts& facts, const Listing& listing);

  // The progress to store in place of `facts.progress`, if it has changed.
  std::optional<Progress> Update(const Facts& facts);
  Task Next(const Facts& facts, const std::string& offered);
  // Reports the end of a task that was given while `offered` was offered.
  void Finish(const Task& task, const std::string& offered, Outcome outcome,
              const std::string& error, const Facts& facts);

  // Why archiving does not advance, as of the last Update(); empty: it does.
  const std::string& problem() const { return problem_; }

 private:
  enum class Verdict : uint8_t {
    kSkip,
    kWait,
    kPush,     // beside the recorded progress
    kInOrder,  // when the recorded progress reaches it
  };
  struct Retry {
    int failures = 0;
    failover::TimeNs due = 0;
    std::string error;
    void Fail(failover::TimeNs now, std::string why);
  };
  struct SurveyKey {
    Timeline own;
    Timeline recorded;
    uint64_t gap_serial = 0;
    bool operator==(const SurveyKey&) const = default;
  };

  static SurveyKey KeyOf(const Facts& facts);
  static Verdict Judge(const Facts& facts, const std::string& name);
  bool IsMissing(Lsn segment) const;
  Progress Begin(const Facts& facts) const;
  void Advance(const Facts& facts, Progress& progress) const;
  Lsn EndOfLoss(const Facts& facts, Lsn position) const;
  Lsn EndOfMissing(const Facts& facts, Lsn position) const;
  std::string FindProblem(const Facts& facts, const Progress* progress);
  std::optional<Task> RecordedTask(const Facts& facts, bool offered_is_due);
  std::optional<Task> FetchTask(const Facts& facts) const;
  std::optional<Task> HistoryTask(Timeline timeline, Timeline floor);

  SurveyKey surveyed_;
  Lsn surveyed_end_;       // segments from here on were written after the survey
  std::set<Lsn> present_;  // segments of the history in pg_wal
  Lsn first_unarchived_;   // by this node's status files
  bool history_file_done_ = false;

  std::string pushed_;        // the last file that was archived
  std::string offered_done_;  // the last offered file that needs no more work
  // The timeline whose history files are being archived, and the next id, which counts down.
  Timeline history_top_;
  Timeline history_next_;
  Retry push_retry_;
  Retry fetch_retry_;
  std::optional<failover::TimeNs> pending_since_;
  std::string problem_;
  std::string inherited_problem_;  // of the last primary; it holds until this one does better
};

}  // namespace pgquorum::archive

#include "base/pure.h"
