// Views of the consensus worker, fetched in the background so that no request blocks the gateway.
//
// A circuit breaker opens when the worker leaves a fetch unanswered. Requests then stop waiting;
// the outstanding fetch stays, and its answer closes the breaker.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "monitoring/http/rows.h"

namespace pgquorum::http {

class ViewFetcher {
 public:
  virtual ~ViewFetcher() = default;
  // False if the worker's queue is full.
  virtual bool Start(const std::string& view) = 0;
  // The answer to Start(), once; nullopt until then.
  virtual std::optional<Result<Rows>> Poll(const std::string& view) = 0;
};

// Times are nanoseconds of a monotonic clock, above 0.
class ViewCache {
 public:
  static constexpr int64_t kTimeoutNs = 1'000'000'000;
  // Half of the request slots for views; sessions need the others.
  static constexpr std::size_t kMaxFetches = 8;

  struct Counters {
    uint64_t fetches = 0;
    uint64_t failures = 0;
    uint64_t timeouts = 0;  // times that the breaker opened
  };

  // Without a fetcher, as on a standalone server, there are no views.
  explicit ViewCache(ViewFetcher* fetcher) : fetcher_(fetcher) {}

  // Asks for the view as of `since` or later. True if there is nothing to wait for.
  bool Refresh(const std::string& view, int64_t since, int64_t now);
  // Takes answers in. True if a Refresh() that returned false may now return true.
  bool Step(int64_t now);

  // Null if the last fetch failed or the breaker is open.
  const Rows* Find(std::string_view view) const;
  // The last rows that ever arrived; null before the first.
  const Rows* FindLast(std::string_view view) const;

  bool breaker_open() const { return breaker_open_; }
  const Counters& counters() const { return counters_; }

 private:
  struct Entry {
    int64_t wanted = 0;       // newest `since`
    int64_t answered = 0;     // start of the last fetch that was answered
    int64_t started = 0;      // start of the outstanding fetch; 0: none
    int64_t waits_since = 0;  // 0: wanted <= answered
    bool failed = false;
    std::optional<Rows> rows;
  };

  void StartFetch(const std::string& view, Entry& entry, int64_t now);
  bool TakeAnswer(const std::string& view, Entry& entry, int64_t now);

  ViewFetcher* fetcher_;
  std::map<std::string, Entry, std::less<>> entries_;
  std::size_t outstanding_ = 0;
  bool breaker_open_ = false;
  Counters counters_;
};

}  // namespace pgquorum::http

#include "base/pure.h"
