#include "monitoring/alerts/dispatcher.h"

#include <algorithm>

#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

bool HasRule(const Alert& alert) {
  return alert.state != State::kNotice && alert.state != State::kTest;
}

void Conclude(const JobResult& result, Alert& alert, Delivery& delivery, Phase phase) {
  Progress& progress = delivery[phase];
  progress.reached = progress.reached || result.kind != JobResult::Kind::kUnreachable;
  if (result.kind == JobResult::Kind::kSent) {
    progress.stage = Stage::kSent;
    delivery.retry_after_s = 0;
    return;
  }
  const bool last = result.kind == JobResult::Kind::kRejected || alert.state == State::kTest ||
                    progress.attempts >= Dispatcher::kMaxAttempts;
  progress.stage = last ? Stage::kFailed : Stage::kQueued;
  delivery.retry_after_s = last ? 0 : result.retry_after_s;
  alert.error = Printable(delivery.target + ": " + result.error, kMaxErrorBytes);
}

Job MakeJob(const Dispatcher::Inputs& in, const Alert& alert, const Delivery& delivery,
            Phase phase) {
  const Catalog& catalog = in.catalog;
  Job job;
  job.claim = delivery.claim;
  job.channel = *catalog.ChannelOf(delivery.target);
  job.target = delivery.target;
  job.alert = alert;
  job.phase = phase;
  job.reminder = phase == Phase::kFiring ? delivery.reminder : 0;
  job.started_us = in.unix_us;
  if (!HasRule(alert)) {
    job.message = std::exchange(job.alert.value, "");
  } else if (const auto rule = catalog.rules.find(alert.rule); rule != catalog.rules.end()) {
    job.condition = rule->second.condition.text();
    job.message = rule->second.message;
  }
  return job;
}

}  // namespace

bool Dispatcher::busy() const {
  return std::any_of(attempts_.begin(), attempts_.end(),
                     [](const auto& entry) { return !entry.second.result; });
}

const Breaker* Dispatcher::FindBreaker(const std::string& channel) const {
  const auto found = channels_.find(channel);
  return found == channels_.end() ? nullptr : &found->second.breaker;
}

// A channel that was changed has probably been repaired.
void Dispatcher::FollowChannels(const Inputs& in) {
  std::erase_if(channels_,
                [&](const auto& one) { return !in.catalog.channels.contains(one.first); });
  for (const auto& [name, channel] : in.catalog.channels) {
    if (ChannelState& state = channels_[name]; state.definition != channel) {
      state.definition = channel;
      state.breaker.Reset(in.now);
      state.changed_at = in.now;
      state.Resume(in.now);
    }
  }
}

void Dispatcher::ChannelState::Pause(TimeNs since, uint16_t seconds) {
  if (seconds > 0 && since >= resumed_at) {
    paused_at = std::max(paused_at, since);
    paused_until = std::max(paused_until, since + TimeNs{seconds} * 1'000 * kMs);
  }
}

void Dispatcher::ChannelState::Resume(TimeNs now) {
  resumed_at = now;
  paused_until = 0;
}

// A new sender cannot know how much of a pause has passed, and waits for all of it.
void Dispatcher::FollowPauses(const Inputs& in, const Alerts& alerts) {
  for (const auto& [id, alert] : alerts) {
    for (const Delivery& delivery : alert.deliveries) {
      const Channel* channel = in.catalog.ChannelOf(delivery.target);
      if (delivery.retry_after_s > 0 && channel != nullptr && delivery[delivery.Current()].open()) {
        channels_[channel->name].Pause(pauses_.Since(delivery.claim, in.now),
                                       delivery.retry_after_s);
      }
    }
  }
  pauses_.EndRound();
}

std::vector<Job> Dispatcher::Start(const Inputs& in, const Find& find, bool writing) {
  FollowChannels(in);
  std::vector<Job> jobs;
  for (auto entry = attempts_.begin(); entry != attempts_.end();) {
    auto& [claim, attempt] = *entry;
    const Alert* alert = find(attempt.alert);
    const Delivery* delivery = alert != nullptr && attempt.delivery < alert->deliveries.size()
                                   ? &alert->deliveries[attempt.delivery]
                                   : nullptr;
    const bool open = delivery != nullptr && (*delivery)[attempt.phase].open() &&
                      delivery->reminder <= attempt.reminder;
    const bool claimed =
        open && (*delivery)[attempt.phase].stage == Stage::kSending && delivery->claim == claim;
    if (claimed && !std::exchange(attempt.started, true)) {
      if (in.now - attempt.claimed_at <= kClaimValidity &&
          in.catalog.ChannelOf(delivery->target) != nullptr) {
        jobs.push_back(MakeJob(in, *alert, *delivery, attempt.phase));
      } else {
        attempt.result = {JobResult::Kind::kUnreachable, "the attempt did not start in time"};
      }
    }
    const bool awaited = attempt.started ? !attempt.result : writing;
    const bool late_success =
        open && attempt.result && attempt.result->kind == JobResult::Kind::kSent;
    entry = claimed || awaited || late_success ? std::next(entry) : attempts_.erase(entry);
  }
  return jobs;
}

void Dispatcher::Finished(uint32_t claim, JobResult result, TimeNs now) {
  const auto attempt = attempts_.find(claim);
  if (attempt == attempts_.end()) {
    return;
  }
  if (const auto channel = channels_.find(attempt->second.channel); channel != channels_.end()) {
    channel->second.breaker.Note(result.kind, now);
    if (attempt->second.claimed_at < channel->second.changed_at) {
      result.retry_after_s = 0;  // another service has asked for it
    }
    channel->second.Pause(now, result.retry_after_s);
    if (attempt->second.test && result.kind == JobResult::Kind::kSent &&
        attempt->second.claimed_at >= channel->second.paused_at) {
      channel->second.Resume(now);
    }
  }
  attempt->second.result = std::move(result);
}

void Dispatcher::RecordResults(Alerts& alerts) const {
  for (const auto& [claim, attempt] : attempts_) {
    const auto found = alerts.find(attempt.alert);
    if (attempt.result && found != alerts.end() &&
        attempt.delivery < found->second.deliveries.size()) {
      Conclude(*attempt.result, found->second, found->second.deliveries[attempt.delivery],
               attempt.phase);
    }
  }
}

void Dispatcher::Dispatch(const Inputs& in, Alerts& alerts) {
  std::vector<Alert*> oldest_first;
  for (auto& [id, alert] : alerts) {
    oldest_first.push_back(&alert);
  }
  std::stable_sort(oldest_first.begin(), oldest_first.end(),
                   [](const Alert* a, const Alert* b) { return a->began_us < b->began_us; });
  FollowPauses(in, alerts);
  DropOverflow(oldest_first);
  // A target learns of the alerts of one rule and subject in their order.
  std::set<std::pair<AlertKey, std::string>> blocked;
  for (Alert* alert : oldest_first) {
    for (std::size_t i = 0; i < alert->deliveries.size(); ++i) {
      Delivery& delivery = alert->deliveries[i];
      const bool queued = Prepare(in, *alert, delivery);
      const bool open = delivery[Phase::kFiring].open() || delivery[Phase::kResolved].open();
      const bool first =
          open && (!HasRule(*alert) || blocked.emplace(alert->Key(), delivery.target).second);
      if (queued && first && in.able) {
        ClaimIfDue(in, *alert, i);
      }
    }
  }
  foreign_claims_.EndRound();
  retries_.EndRound();
}

// The notifications of alerts that are over go first.
void Dispatcher::DropOverflow(const std::vector<Alert*>& oldest_first) {
  std::size_t queued = 0;
  for (const Alert* alert : oldest_first) {
    queued += alert->OpenNotifications();
  }
  std::set<uint64_t> dropping;
  for (const bool active : {false, true}) {
    for (Alert* alert : oldest_first) {
      if (queued <= kMaxQueued || alert->active() != active) {
        continue;
      }
      const std::size_t before = queued;
      for (Delivery& delivery : alert->deliveries) {
        for (Progress& progress : delivery.phases) {
          if (progress.stage == Stage::kQueued) {
            progress.stage = Stage::kDropped;
            --queued;
          }
        }
      }
      dropping.insert(alert->id);
      dropped_ += dropping_.contains(alert->id) ? 0 : before - queued;
    }
  }
  dropping_ = std::move(dropping);
}

bool Dispatcher::Prepare(const Inputs& in, Alert& alert, Delivery& delivery) {
  const Phase phase = delivery.Current();
  Progress& progress = delivery[phase];
  if (progress.stage == Stage::kSending && !attempts_.contains(delivery.claim) &&
      in.now - foreign_claims_.Since(delivery.claim, in.now) >= kClaimLease) {
    Conclude({JobResult::Kind::kFailed, "the node that tried was lost"}, alert, delivery, phase);
  }
  const bool held = progress.stage == Stage::kSilenced || progress.stage == Stage::kNoChannel;
  if (progress.stage != Stage::kQueued && !(held && alert.state == State::kFiring)) {
    return false;
  }
  const Progress& beginning = delivery[Phase::kFiring];
  if (phase == Phase::kResolved && !beginning.reached && beginning.stage != Stage::kFailed) {
    progress.stage = Stage::kNone;  // the target knows nothing of this alert
  } else if (phase == Phase::kFiring && alert.state == State::kResolved && delivery.OnlyReminds()) {
    progress.stage = Stage::kDropped;
  } else if (in.catalog.ChannelOf(delivery.target) == nullptr) {
    progress.stage = Stage::kNoChannel;
  } else if (phase == Phase::kFiring && HasRule(alert) &&
             in.catalog.IsSilenced(alert.Key(), in.unix_us)) {
    progress.stage = Stage::kSilenced;
  } else {
    progress.stage = Stage::kQueued;
  }
  return progress.stage == Stage::kQueued;
}

void Dispatcher::ClaimIfDue(const Inputs& in, Alert& alert, std::size_t index) {
  Delivery& delivery = alert.deliveries[index];
  const Phase phase = delivery.Current();
  Progress& progress = delivery[phase];
  const std::string& channel = in.catalog.ChannelOf(delivery.target)->name;
  const Breaker& breaker = channels_[channel].breaker;
  if (progress.attempts > 0) {
    const TimeNs since = retries_.Since({alert.id, index, phase, progress.attempts}, in.now);
    const TimeNs backoff = (1'000 * kMs) << std::min(progress.attempts - 1, 16);
    if (in.now - since < std::min(backoff, kMaxBackoff) && breaker.recovered_at() <= since) {
      return;
    }
  }
  std::size_t running = 0;
  std::size_t on_channel = 0;
  for (const auto& [claim, attempt] : attempts_) {
    running += attempt.result ? 0 : 1;
    on_channel += !attempt.result && attempt.channel == channel ? 1 : 0;
  }
  const bool held =
      in.now < channels_[channel].paused_until || on_channel >= breaker.Allowance(in.now);
  if (running >= kMaxJobs || (alert.state != State::kTest && held)) {
    return;
  }
  delivery.claim = static_cast<uint32_t>(random_.Next());
  delivery.retry_after_s = 0;
  progress.stage = Stage::kSending;
  ++progress.attempts;
  attempts_[delivery.claim] = {
      alert.id, index, phase, delivery.reminder, channel, in.now, alert.state == State::kTest};
}

}  // namespace pgquorum::alerts
