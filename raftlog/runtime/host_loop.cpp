// raft::Host: the core's turns.
#include <algorithm>
#include <iterator>
#include <utility>

#include "raftlog/codec.h"
#include "raftlog/errors.h"
#include "raftlog/runtime/host_impl.h"

#include "base/pure.h"

namespace pgquorum::raft {
namespace {

constexpr std::size_t kMaxRecentResults = 4096;
constexpr int kTurnsInARow = 4;
// A thread that was woken has had a processor by then, or has nothing more to propose.
constexpr auto kCallersReturnWithin = std::chrono::microseconds(200);
// Proposals of one turn: what is on its way to the disk is in memory twice.
constexpr uint64_t kMaxTurnBytes = uint64_t{1} << 20;

Status Lost() {
  return Status::Error(kErrNotLeader,
                       "the proposal was replaced by another leader's entry and not executed");
}

Status Unknown(std::string detail) {
  return Status::Error(kErrOutcomeUnknown, "the outcome of the proposal is not known")
      .WithDetail(std::move(detail));
}

}  // namespace

void Host::Impl::Loop() {
  Clock::time_point wake_at;
  {
    std::lock_guard turn(turn_);
    wake_at = next_tick_ = Clock::now() + std::chrono::nanoseconds(options_.raft.tick_ns);
    last_boottime_ns_ = BootTimeNs();
  }
  while (!inbox_.closed()) {
    // Whoever needs this thread earlier wakes it: see EndTurn().
    inbox_.Wait(wake_at);
    std::unique_lock turn(turn_);
    MakeQuietTicks();
    // Proposals are not held back longer than a tick: a stuck disk must not keep them from being
    // refused.
    Turn(Gathering() && Clock::now() < next_tick_);
    const bool ticked = MaybeTick();
    Drain();
    quiet_ticks_ = ticked ? QuietTicks() : quiet_ticks_;
    wake_at = WakeAt();
    EndTurn(std::move(turn));
    if (inbox_.Ready(Gathering())) {
      inbox_.Wake();
    }
  }
  std::unique_lock turn(turn_);
  if (fatal_.ok()) {
    fatal_ = Status::Error(kErrStopped, "the Raft instance was stopped");
  }
  inbox_.Take(content_, false, UINT64_MAX);
  Feed(content_);
  FailAll(fatal_);
  EndTurn(std::move(turn));
}

// Lets go of the turn, then tells what it has decided.
void Host::Impl::EndTurn(std::unique_lock<std::mutex> turn) {
  if (quiet_ticks_ > 0 && QuietTicks() < quiet_ticks_) {
    quiet_ticks_ = 0;
    inbox_.Wake();
  }
  bool tell = answers_.Release();
  const Log& log = core_->log();
  if (core_->role() == Role::kLeader) {
    pace_.Observe(log.last(), log.stable(), log.commit(), Clock::now());
  } else {
    pace_ = QuorumPace();
  }
  batch_under_way_.store(submitted_ > durable_ || (log.last() > log.commit() && pace_.near()),
                         std::memory_order_relaxed);
  waited_for_.store(!waiters_.empty(), std::memory_order_relaxed);
  turn.unlock();
  if (tell) {
    Tell();
  }
}

// Callers that wait for their outcomes propose again as soon as they run. The next batch waits for
// them: who misses it by microseconds would wait for two.
void Host::Impl::Tell() {
  const std::size_t callers = answers_.untold();
  if (callers == 1 || !options_.write_on_propose || !options_.gather_proposals) {
    answers_.Tell();
    return;
  }
  const uint64_t all_back = inbox_.proposed() + callers;
  ++awaiting_callers_;
  answers_.Tell();
  inbox_.AwaitProposed(all_back, Clock::now() + kCallersReturnWithin);
  --awaiting_callers_;
}

// The caller has `turn_`.
void Host::Impl::Turn(bool leave_proposals) {
  inbox_.Take(content_, leave_proposals, kMaxTurnBytes);
  if (!content_.empty()) {
    stirred_ = true;
    MakeQuietTicks();
    Feed(content_);
    Drain();
  }
}

// By a thread that has put something into the inbox. It runs the core itself, which saves waking
// another thread to do so; a few turns at most, so that it gets back to its own work. When another
// thread has the turn, that one looks again after it has let go: nothing stays behind.
void Host::Impl::TakeTurn(Taker taker) {
  for (int turns = 0; turns < kTurnsInARow; ++turns) {
    std::unique_lock turn(turn_, std::try_to_lock);
    if (!turn.owns_lock()) {
      return;
    }
    // Writing on a thread of the transport: a leader's are wanted for the followers' answers.
    helping_ =
        taker == Taker::kProposer ||
        (taker == Taker::kReceiver && options_.write_on_receive && core_->role() != Role::kLeader);
    Turn(Gathering());
    bool help = std::exchange(helping_, false);
    EndTurn(std::move(turn));
    if (help) {
      writer_->Help();
    }
    if (!inbox_.Ready(Gathering())) {
      return;
    }
  }
  inbox_.Wake();
}

// After a stall the messages of that time are heard before the clock is.
void Host::Impl::Feed(InboxContent& content) {
  if (fatal_.ok()) {
    if (content.durable) {
      durable_ = content.durable->sequence;
      core_->Persisted(content.durable->sequence, content.durable->term, content.durable->index);
    }
    bool disk_behind = writer_->queued_bytes() > options_.max_unwritten_bytes;
    for (Message& message : content.messages) {
      if (disk_behind && !message.entries.empty()) {
        ++dropped_messages_;
        continue;
      }
      core_->Step(std::move(message));
    }
  }
  for (auto& task : content.tasks) {
    task();
  }
  for (Proposal& proposal : content.proposals) {
    FeedProposal(std::move(proposal));
  }
}

void Host::Impl::FeedProposal(Proposal proposal) {
  if (!fatal_.ok()) {
    answers_.Add(std::move(proposal.done), fatal_);
    return;
  }
  if (core_->role() != Role::kLeader && options_.raft.forward_proposals) {
    uint64_t request = next_request_++;
    forwards_.emplace(request, Forwarded{std::move(proposal.done), proposal.since});
    core_->Forward(request, proposal.type, proposal.data);
    return;
  }
  Result<LogPosition> at = core_->Propose(proposal.type, proposed_.Copy(proposal.data));
  if (!at.ok()) {
    proposed_.TakeBack();  // refused ones would else keep memory for as long as the next one lives
    answers_.Add(std::move(proposal.done), at.status());
    return;
  }
  AwaitApplied({at.value(), std::move(proposal.done), proposal.since});
}

// Almost always the last one.
void Host::Impl::AwaitApplied(Waiter waiter) {
  auto place = waiters_.end();
  while (place != waiters_.begin() && std::prev(place)->at.index > waiter.at.index) {
    --place;
  }
  waiters_.insert(place, std::move(waiter));
}

void Host::Impl::Retune(const Options& options) {
  if (fatal_.ok()) {
    options_.raft.Retune(options);
    core_->Retune(options);
    quiet_ticks_ = 0;
    inbox_.Wake();
    last_boottime_ns_ = BootTimeNs();  // the rest of a long tick is no stall of short ones
    PublishStatus();
  }
}

void Host::Impl::Drain() {
  while (fatal_.ok()) {
    Output out = core_->TakeOutput();
    if (!core_->fatal().ok()) {
      Fail(core_->fatal());
      return;
    }
    if (out.empty()) {
      return;
    }
    if (const uint64_t reverts = core_->metrics().reverts_noticed;
        std::exchange(reverts_told_, reverts) != reverts && observers_.on_reverted) {
      observers_.on_reverted();
    }
    if (out.persist) {
      ObserveEntries(*out.persist);
    }
    for (const Message& message : out.messages) {
      Send(message);
    }
    for (SnapshotSend& send : out.snapshot_sends) {
      SendPiece(std::move(send));
    }
    if (out.persist) {
      SubmitPersist(std::move(*out.persist));
    }
    for (SnapshotWrite& write : out.snapshot_writes) {
      WritePiece(std::move(write));
    }
    if (out.restore) {
      Restore(*out.restore);
    }
    if (!out.committed.empty() && fatal_.ok()) {
      Apply(std::move(out.committed));
    }
    for (ForwardResult& forward : out.forwards) {
      AnswerForward(forward);
    }
    for (ReadResult& read : out.reads) {
      AnswerRead(read);
    }
    if (out.leadership) {
      leadership_ = *out.leadership;
      PublishStatus();
      if (observers_.on_leadership_change) {
        observers_.on_leadership_change(leadership_);
      }
    }
  }
}

void Host::Impl::ObserveEntries(const Persist& persist) {
  if (persist.install_snapshot) {
    // Everything that was not applied is gone, at and below the snapshot's index too.
    if (appended_ > applied_ && observers_.on_truncated) {
      observers_.on_truncated(applied_ + 1);
    }
    appended_ = persist.install_snapshot->index;
  }
  if (persist.entries.empty()) {
    return;
  }
  Index first = persist.entries.front().index;
  if (first <= appended_ && observers_.on_truncated) {
    observers_.on_truncated(first);
  }
  appended_ = persist.entries.back().index;
  if (observers_.on_appended) {
    for (const Entry& entry : persist.entries) {
      observers_.on_appended(entry);
    }
  }
}

void Host::Impl::SubmitPersist(Persist persist) {
  LogJob job;
  submitted_ = persist.sequence;
  job.persist = std::move(persist);
  if (refilling_ && !core_->refilling()) {
    refilling_ = false;
    refill_done_ = true;
  }
  job.refill_done = std::exchange(refill_done_, false);
  writer_->Submit(std::move(job), !helping_);
}

// From any thread of the host.
void Host::Impl::Send(const Message& message) {
  transport_.Send(message.to, EncodeMessage(message));
}

void Host::Impl::Apply(std::vector<Entry> entries) {
  for (const Entry& entry : entries) {
    PGQUORUM_CHECK(entry.index == applied_ + 1);
    Status status;
    std::string result;
    switch (entry.type) {
      case EntryType::kNoOp:
        break;
      case EntryType::kCommand:
        result = machine_.Apply(entry);
        break;
      case EntryType::kSession: {
        SessionOutcome outcome = sessions_.Apply(entry, [&](std::string_view command) {
          return machine_.Apply({entry.term, entry.index, EntryType::kCommand, command});
        });
        status = std::move(outcome.status);
        result = std::move(outcome.answer);
        break;
      }
      case EntryType::kConfig: {
        Result<ConfigEntry> config = DecodeConfigEntry(entry.data);
        PGQUORUM_CHECK(config.ok());  // the core has accepted it
        machine_.ApplyConfiguration(entry.index, config.value().configuration,
                                    config.value().context);
        break;
      }
    }
    applied_ = entry.index;
    Resolve(entry, std::move(status), std::move(result));
  }
  if (observers_.on_applied) {
    observers_.on_applied(entries);
  }
  core_->Applied(applied_);
  ReleaseReads();
}

void Host::Impl::Resolve(const Entry& entry, Status status, std::string result) {
  if (!forwards_.empty()) {
    recent_[entry.index] = {entry.term, status, result};
    if (recent_.size() > kMaxRecentResults) {
      recent_.erase(recent_.begin());
    }
  } else if (!recent_.empty()) {
    recent_.clear();
  }
  for (; !waiters_.empty() && waiters_.front().at.index <= entry.index; waiters_.pop_front()) {
    Waiter& waiter = waiters_.front();
    if (waiter.at != LogPosition{entry.term, entry.index}) {
      answers_.Add(std::move(waiter.done), Lost());
      continue;
    }
    RecordSince(waiter.since, commit_us_);
    answers_.Add(std::move(waiter.done), status, entry.index, result);
  }
}

void Host::Impl::AnswerForward(ForwardResult& forward) {
  auto found = forwards_.extract(forward.request);
  if (found.empty()) {
    return;  // timed out
  }
  ProposeDone& done = found.mapped().done;
  if (!forward.status.ok()) {
    answers_.Add(std::move(done), std::move(forward.status));
    return;
  }
  if (forward.index > applied_) {
    AwaitApplied({{forward.term, forward.index}, std::move(done), found.mapped().since});
    return;
  }
  auto recent = recent_.find(forward.index);
  if (recent == recent_.end()) {
    answers_.Add(std::move(done), Unknown("It was applied before the leader's answer came."));
  } else if (recent->second.term != forward.term) {
    answers_.Add(std::move(done), Lost());
  } else {
    answers_.Add(std::move(done), recent->second.status, forward.index, recent->second.result);
  }
}

void Host::Impl::AnswerRead(ReadResult& read) {
  auto found = reads_.extract(read.request);
  if (found.empty()) {
    return;
  }
  if (!read.status.ok()) {
    found.mapped()(std::move(read.status), Index());
  } else if (read.index <= applied_) {
    found.mapped()(Status::Ok(), read.index);
  } else {
    readings_.push_back({read.index, std::move(found.mapped())});
  }
}

void Host::Impl::ReleaseReads() {
  for (std::size_t i = 0; i < readings_.size();) {
    if (readings_[i].index > applied_) {
      ++i;
      continue;
    }
    Reading reading = std::move(readings_[i]);
    readings_.erase(readings_.begin() + static_cast<std::ptrdiff_t>(i));
    reading.done(Status::Ok(), reading.index);
  }
}

void Host::Impl::ExpireWaiters() {
  Clock::time_point oldest = Clock::now() - std::chrono::milliseconds(options_.proposal_timeout_ms);
  auto expire = [this, oldest](auto& waiting, auto item_of, const char* why) {
    for (auto it = waiting.begin(); it != waiting.end();) {
      if (item_of(*it).since < oldest) {
        answers_.Add(std::move(item_of(*it).done), Unknown(why));
        it = waiting.erase(it);
      } else {
        ++it;
      }
    }
  };
  // A walk over all of them ten times a second is cheap beside what proposing them cost.
  if (ticks_ % 10 == 0) {
    expire(
        waiters_, [](Waiter& waiter) -> Waiter& { return waiter; },
        "It was not committed within the proposal timeout.");
    expire(
        forwards_, [](auto& asked) -> Forwarded& { return asked.second; },
        "The leader did not answer within the proposal timeout.");
  }
}

void Host::Impl::Fail(Status status) {
  if (!fatal_.ok()) {
    return;
  }
  fatal_ = std::move(status);
  FailAll(fatal_);
  PublishStatus();
  if (observers_.on_fatal) {
    observers_.on_fatal(fatal_);
  }
}

// What is in the log may still be committed by the others.
void Host::Impl::FailAll(const Status& status) {
  for (Waiter& waiter : std::exchange(waiters_, {})) {
    answers_.Add(std::move(waiter.done), Unknown(status.message()));
  }
  for (auto& [request, forward] : std::exchange(forwards_, {})) {
    answers_.Add(std::move(forward.done), Unknown(status.message()));
  }
  auto reads = std::exchange(reads_, {});
  for (auto& [request, done] : reads) {
    done(status, Index());
  }
  auto readings = std::exchange(readings_, {});
  for (Reading& reading : readings) {
    reading.done(status, Index());
  }
}

}  // namespace pgquorum::raft
