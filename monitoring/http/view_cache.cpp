#include "monitoring/http/view_cache.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::http {

bool ViewCache::Refresh(const std::string& view, int64_t since, int64_t now) {
  if (fetcher_ == nullptr) {
    return true;
  }
  Entry& entry = entries_[view];
  if (since <= entry.answered) {
    return true;
  }
  entry.wanted = std::max(entry.wanted, since);
  if (entry.waits_since == 0) {
    entry.waits_since = now;
  }
  StartFetch(view, entry, now);
  return breaker_open_;
}

bool ViewCache::Step(int64_t now) {
  bool answered = false;
  for (auto& [view, entry] : entries_) {
    answered = TakeAnswer(view, entry, now) || answered;
  }
  bool overdue = false;
  for (auto& [view, entry] : entries_) {
    StartFetch(view, entry, now);
    overdue = overdue || (entry.waits_since != 0 && now - entry.waits_since >= kTimeoutNs);
  }
  const bool opens = overdue && !breaker_open_;
  breaker_open_ = overdue;
  counters_.timeouts += opens ? 1 : 0;
  return answered || opens;
}

const Rows* ViewCache::Find(std::string_view view) const {
  const auto entry = entries_.find(view);
  return breaker_open_ || entry == entries_.end() || entry->second.failed ? nullptr
                                                                          : FindLast(view);
}

const Rows* ViewCache::FindLast(std::string_view view) const {
  const auto entry = entries_.find(view);
  return entry == entries_.end() || !entry->second.rows ? nullptr : &*entry->second.rows;
}

void ViewCache::StartFetch(const std::string& view, Entry& entry, int64_t now) {
  if (entry.waits_since != 0 && entry.started == 0 && outstanding_ < kMaxFetches &&
      fetcher_->Start(view)) {
    entry.started = now;
    ++outstanding_;
    ++counters_.fetches;
  }
}

bool ViewCache::TakeAnswer(const std::string& view, Entry& entry, int64_t now) {
  if (entry.started == 0) {
    return false;
  }
  std::optional<Result<Rows>> answer = fetcher_->Poll(view);
  if (!answer) {
    return false;
  }
  --outstanding_;
  entry.answered = std::exchange(entry.started, 0);
  entry.waits_since = entry.wanted > entry.answered ? now : 0;
  entry.failed = !answer->ok();
  if (entry.failed) {
    ++counters_.failures;
  } else {
    entry.rows = std::move(*answer).value();
  }
  return true;
}

}  // namespace pgquorum::http
