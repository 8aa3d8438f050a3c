#include "backup/archive/policy.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::archive {
namespace {

using failover::TimeNs;
using Kind = WalFile::Kind;

constexpr TimeNs kRetryStep = 1000 * failover::kMs;
constexpr int kMaxRetrySteps = 10;

std::string NameAt(const Facts& facts, Lsn lsn) {
  return SegmentFileName(facts.history, lsn, facts.segment_size);
}

// Timeline 1, which has no history file, if there is none.
Timeline ParentOf(const History& history, Timeline timeline) {
  Timeline parent(1);
  for (const failover::TimelineSwitch& ancestor : history.ancestors) {
    parent = ancestor.timeline < timeline ? ancestor.timeline : parent;
  }
  return parent;
}

// The oldest timeline of `history` whose history file is not archived yet; zero if there is none.
Timeline PendingTimeline(const History& history, const Progress& progress) {
  for (const failover::TimelineSwitch& ancestor : history.ancestors) {
    if (ancestor.timeline > progress.history_files) {
      return ancestor.timeline;
    }
  }
  return history.timeline > progress.history_files ? history.timeline : Timeline();
}

// The ids above this one and below `timeline` were skipped.
Timeline FloorOf(const History& history, const Progress& progress, Timeline timeline) {
  return std::max(ParentOf(history, timeline), progress.history_files);
}

bool FollowsOwnHistory(const Facts& facts) {
  return facts.progress && facts.progress->history.timeline == facts.history.timeline;
}

bool CanServe(const Facts& facts, const Peer& peer, Lsn segment) {
  const failover::NodeReport* report = peer.report;
  const Timeline timeline = ParseWalFile(NameAt(facts, segment), facts.segment_size).timeline;
  return report != nullptr && report->pg == failover::PgState::kStandby && report->wal_floor &&
         report->wal_floor <= segment && report->history.Compatible(facts.history) &&
         report->history.Contains({timeline, segment + facts.segment_size});
}

// Below this the peer certainly has no WAL.
Lsn OldestWalOf(const Peer& peer) {
  return peer.report == nullptr ? Lsn() : peer.report->wal_floor;
}

}  // namespace

void Policy::Retry::Fail(TimeNs now, std::string why) {
  failures += failures < INT32_MAX ? 1 : 0;
  due = now + std::min(failures, kMaxRetrySteps) * kRetryStep;
  error = std::move(why);
}

Policy::SurveyKey Policy::KeyOf(const Facts& facts) {
  if (!facts.records || !facts.progress) {
    return {facts.history.timeline, Timeline(), 0};
  }
  return {facts.history.timeline, facts.progress->history.timeline, facts.progress->gap_serial};
}

bool Policy::NeedsSurvey(const Facts& facts) const {
  return surveyed_ != KeyOf(facts) || (facts.records && !facts.progress);
}

std::vector<std::string> Policy::Survey(const Facts& facts, const Listing& listing) {
  const uint64_t size = facts.segment_size;
  surveyed_ = KeyOf(facts);
  surveyed_end_ = SegmentStart(facts.history.end, size);
  present_.clear();
  for (const std::string& name : listing.files) {
    const WalFile file = ParseWalFile(name, size);
    if (file.kind == Kind::kSegment && file.start < surveyed_end_ &&
        name == NameAt(facts, file.start)) {
      present_.insert(file.start);
    }
  }
  first_unarchived_ = surveyed_end_;
  while (!facts.unmarked && present_.contains(first_unarchived_ - size) &&
         !listing.done.contains(NameAt(facts, first_unarchived_ - size))) {
    first_unarchived_ = first_unarchived_ - size;
  }
  history_file_done_ = listing.done.contains(HistoryFileName(facts.history.timeline));

  std::vector<std::string> obsolete;
  for (const std::string& name : listing.ready) {
    if (Judge(facts, name) == Verdict::kSkip) {
      obsolete.push_back(name);
    }
  }
  return obsolete;
}

bool Policy::IsMissing(Lsn segment) const {
  return segment < surveyed_end_ && !present_.contains(segment);
}

Policy::Verdict Policy::Judge(const Facts& facts, const std::string& name) {
  const WalFile file = ParseWalFile(name, facts.segment_size);
  if (file.kind == Kind::kOther) {
    return Verdict::kPush;
  }
  if (file.timeline > facts.history.timeline) {
    return facts.primary ? Verdict::kSkip : Verdict::kWait;
  }
  const Lsn timeline_end = facts.history.EndOf(file.timeline);
  if (file.kind == Kind::kPartial || !timeline_end) {
    return Verdict::kSkip;
  }
  if (file.kind == Kind::kBackupLabel) {
    if (file.timeline != facts.history.timeline && file.start >= timeline_end) {
      return Verdict::kSkip;
    }
    return file.start < facts.confirmed ? Verdict::kPush : Verdict::kWait;
  }
  const bool segment = file.kind == Kind::kSegment;
  if (segment && name != NameAt(facts, file.start)) {
    return Verdict::kSkip;
  }
  if (segment && file.start + facts.segment_size > facts.confirmed) {
    return Verdict::kWait;
  }
  if (!facts.records) {
    return Verdict::kPush;
  }
  if (!FollowsOwnHistory(facts)) {
    return Verdict::kWait;
  }
  const Progress& progress = *facts.progress;
  if (segment ? file.start >= progress.position() : file.timeline > progress.history_files) {
    return Verdict::kInOrder;
  }
  const bool before_origin =
      segment ? file.start < progress.origin.lsn : file.timeline <= progress.origin.timeline;
  return before_origin || facts.always ? Verdict::kPush : Verdict::kSkip;
}

// ---- the recorded progress ---------------------------------------------------------------------

Progress Policy::Begin(const Facts& facts) const {
  const History& history = facts.history;
  Progress progress;
  progress.history.timeline = history.timeline;
  // A larger backlog is not given up for its size: it stays PostgreSQL's, with its status files.
  progress.history.end =
      HoldFrom(first_unarchived_, history.end, facts.max_hold / 2, facts.segment_size);
  progress.history_files =
      history_file_done_ ? history.timeline : ParentOf(history, history.timeline);
  progress.origin = {progress.history_files, progress.position()};
  return progress;
}

// The end of the segments from `position` on that no member has.
Lsn Policy::EndOfLoss(const Facts& facts, Lsn position) const {
  const auto next = present_.lower_bound(position);
  Lsn end = next == present_.end() ? surveyed_end_ : *next;
  for (const Peer& peer : facts.peers) {
    end = std::min(end, OldestWalOf(peer));
  }
  return end;
}

Lsn Policy::EndOfMissing(const Facts& facts, Lsn position) const {
  Lsn end = surveyed_end_;
  while (end > position && present_.contains(end - facts.segment_size)) {
    end = end - facts.segment_size;
  }
  return end > position ? end : Lsn();
}

void Policy::Advance(const Facts& facts, Progress& progress) const {
  const Timeline pending = PendingTimeline(facts.history, progress);
  if (pending && history_top_ == pending &&
      history_next_ <= FloorOf(facts.history, progress, pending)) {
    progress.history_files = pending;
    progress.last_file = HistoryFileName(pending);
    progress.last_archived_us = facts.unix_us;
  }
  if (pushed_ == NameAt(facts, progress.position())) {
    progress.history.end = progress.position() + facts.segment_size;
    progress.last_file = pushed_;
    progress.last_archived_us = facts.unix_us;
  }
  if (const Lsn end = EndOfLoss(facts, progress.position()); end > progress.position()) {
    progress.SkipTo(end, Gap::Reason::kWalLost, facts.unix_us);
  }
  const Lsn held =
      HoldFrom(progress.position(), facts.history.end, facts.max_hold, facts.segment_size);
  if (held > progress.position()) {
    progress.SkipTo(held, Gap::Reason::kHoldExceeded, facts.unix_us);
  }
}

std::string Policy::FindProblem(const Facts& facts, const Progress* progress) {
  const bool pending =
      progress != nullptr && (PendingTimeline(facts.history, *progress) ||
                              progress->position() + facts.segment_size <= facts.confirmed);
  pending_since_ = pending ? std::optional(pending_since_.value_or(facts.now)) : std::nullopt;
  if (push_retry_.failures >= kFailuresToReport) {
    return push_retry_.error;
  }
  if (!pending) {
    inherited_problem_.clear();
    return "";
  }
  const Lsn position = progress->position();
  if (IsMissing(position)) {
    if (fetch_retry_.failures >= kFailuresToReport) {
      return fetch_retry_.error;
    }
    const auto serves = [&](const Peer& peer) { return CanServe(facts, peer, position); };
    const auto may_have = [&](const Peer& peer) { return OldestWalOf(peer) <= position; };
    const auto holder = std::find_if(facts.peers.begin(), facts.peers.end(), may_have);
    if (holder != facts.peers.end() &&
        std::none_of(facts.peers.begin(), facts.peers.end(), serves)) {
      return "the primary lacks " + NameAt(facts, position) + " and waits for node " +
             holder->name + ", which may have it";
    }
  }
  return facts.now - *pending_since_ >= facts.stall_timeout
             ? "no file was archived within backup_stall_timeout"
             : inherited_problem_;
}

std::optional<Progress> Policy::Update(const Facts& facts) {
  if (!facts.records) {
    problem_ = FindProblem(facts, nullptr);
    return std::nullopt;
  }
  Progress next = facts.progress ? *facts.progress : Begin(facts);
  // In a standby cluster a successor is on the same timeline, and known by having done nothing yet.
  if (!FollowsOwnHistory(facts) || (!pending_since_ && pushed_.empty() && problem_.empty())) {
    inherited_problem_ = next.problem;
  }
  next.Follow(facts.history, facts.segment_size);
  Advance(facts, next);
  next.fetch_until = EndOfMissing(facts, next.position());
  problem_ = FindProblem(facts, &next);
  next.problem = problem_.substr(0, Progress::kMaxProblemBytes);
  return next == facts.progress ? std::nullopt : std::optional(std::move(next));
}

// ---- tasks -------------------------------------------------------------------------------------

// Recovery probes for history files upwards and stops at the first missing id. So the ids that
// were skipped get empty files, from the top down: an empty one must never be the last it finds.
std::optional<Task> Policy::HistoryTask(Timeline timeline, Timeline floor) {
  if (history_top_ != timeline) {
    history_top_ = history_next_ = timeline;
  }
  if (history_next_ <= floor) {
    return std::nullopt;
  }
  return Task{history_next_ == timeline ? TaskKind::kPush : TaskKind::kPushEmpty,
              HistoryFileName(history_next_)};
}

std::optional<Task> Policy::FetchTask(const Facts& facts) const {
  std::vector<Task> choices;
  for (const Peer& peer : facts.peers) {
    Lsn segment = std::max(facts.progress->position(), OldestWalOf(peer));
    while (present_.contains(segment)) {
      segment = segment + facts.segment_size;
    }
    if (IsMissing(segment) && CanServe(facts, peer, segment)) {
      choices.push_back({TaskKind::kFetch, NameAt(facts, segment), peer.id});
    }
  }
  if (choices.empty() || facts.now < fetch_retry_.due) {
    return std::nullopt;
  }
  return choices[static_cast<std::size_t>(fetch_retry_.failures) % choices.size()];
}

// Each file is recorded before the next one starts, so a successor repeats at most one segment.
std::optional<Task> Policy::RecordedTask(const Facts& facts, bool offered_is_due) {
  if (!FollowsOwnHistory(facts)) {
    return Task{};
  }
  const Progress& progress = *facts.progress;
  // First, so that the segments are safe here even while the archive is down.
  if (std::optional<Task> fetch = FetchTask(facts)) {
    return fetch;
  }
  if (const Timeline pending = PendingTimeline(facts.history, progress)) {
    return HistoryTask(pending, FloorOf(facts.history, progress, pending)).value_or(Task{});
  }
  // PostgreSQL does not offer the segments that this node has received as a standby.
  const bool inherited =
      !facts.history.ancestors.empty() &&
      progress.position() + facts.segment_size <= facts.history.ancestors.back().end;
  if (!inherited && !offered_is_due) {
    return std::nullopt;
  }
  const std::string name = NameAt(facts, progress.position());
  return name == pushed_ || IsMissing(progress.position()) ? Task{} : Task{TaskKind::kPush, name};
}

Task Policy::Next(const Facts& facts, const std::string& offered) {
  if (facts.paused) {
    return {};
  }
  const Verdict verdict = Judge(facts, offered);
  std::optional<Task> task =
      facts.records ? RecordedTask(facts, verdict == Verdict::kInOrder) : std::nullopt;
  if (!task && verdict == Verdict::kWait) {
    return {};
  }
  if (!task && verdict == Verdict::kPush) {
    const WalFile file = ParseWalFile(offered, facts.segment_size);
    if (file.kind == Kind::kHistory) {
      task = HistoryTask(file.timeline, ParentOf(facts.history, file.timeline));
    } else if (offered != offered_done_) {
      task = Task{TaskKind::kPush, offered};
    }
  }
  if (!task) {
    return {TaskKind::kRelease, offered};
  }
  return task->kind != TaskKind::kFetch && facts.now < push_retry_.due ? Task{} : *task;
}

void Policy::Finish(const Task& task, const std::string& offered, Outcome outcome,
                    const std::string& error, const Facts& facts) {
  const WalFile file = ParseWalFile(task.file, facts.segment_size);
  Retry& retry = task.kind == TaskKind::kFetch ? fetch_retry_ : push_retry_;
  if (outcome == Outcome::kFailed) {
    retry.Fail(facts.now, error);
    return;
  }
  retry = Retry();
  pending_since_.reset();
  if (task.kind == TaskKind::kFetch) {
    present_.insert(file.start);
    return;
  }
  if (task.file == offered) {
    offered_done_ = offered;
  }
  if (outcome == Outcome::kMissing) {
    present_.erase(file.start);
    surveyed_end_ = std::max(surveyed_end_, file.start + facts.segment_size);
    return;
  }
  pushed_ = task.file;
  if (file.kind == Kind::kSegment) {
    inherited_problem_.clear();
  }
  if (file.kind == Kind::kHistory && file.timeline == history_next_) {
    history_next_ = history_next_ - 1;
  }
}

}  // namespace pgquorum::archive
