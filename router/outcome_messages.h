// The messages of Topic::kOutcome.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "router/marker.h"

namespace pgquorum::router {

// The byte behind the topic.
enum class OutcomeKind : char {
  // From a pooled backend.
  kMarking = 'M',    // a Marking, at the login: from here on it marks its commits
  kUnguarded = 'U',  // it has logged an escape, and marks nothing until kGuarded
  kGuarded = 'G',    // in force after the next ReadyForQuery
  kNoReplay = 'R',   // the present transaction must not run again unseen
  // On an outcome session.
  kQuestions = 'Q',  // at most kMaxQuestions
  kFindings = 'F',   // one for each, in their order
};

inline constexpr std::size_t kMaxQuestions = 1024;
// Each announcement waits for the quorum, so a backend whose escapes follow each other within this
// time stays unguarded between them.
inline constexpr int64_t kEscapeSeriesMs = 1000;

struct Marking {
  uint64_t backend = 0;
  uint64_t boot_id = 0;
  uint64_t generation = 0;
  WalPosition position;  // no marker of the backend begins before
  static auto Fields(auto& v) { return std::tie(v.backend, v.boot_id, v.generation, v.position); }
};

// What has this backend committed, from this request on?
struct OutcomeQuestion {
  uint64_t backend = 0;
  uint64_t request = 0;
  uint64_t generation = 0;
  WalPosition start;  // flushed before the request was sent
  static auto Fields(auto& v) { return std::tie(v.backend, v.request, v.generation, v.start); }
};

struct Finding {
  enum class Kind : uint8_t {
    kLater,  // ask again
    kNothing,
    kCommit,
    // Why nothing can be proven.
    kEscape,
    kPossibleLoss,
    kMissingWal,
  };

  Kind kind = Kind::kLater;
  Marker marker = {};         // of kCommit: the last whose transaction has committed
  WalPosition position = {};  // the end of that commit record
  static auto Fields(auto& v) { return std::tie(v.kind, v.marker, v.position); }
};

inline std::string OutcomeBody(OutcomeKind kind, std::string_view payload = {}) {
  return std::string{static_cast<char>(Topic::kOutcome), static_cast<char>(kind)}.append(payload);
}

// Empty for a body of another topic or kind.
template <typename T>
std::optional<T> DecodeOutcomeBody(OutcomeKind kind, std::string_view body) {
  return body.starts_with(OutcomeBody(kind)) ? Decode<T>(body.substr(2)) : std::nullopt;
}

}  // namespace pgquorum::router

#include "base/pure.h"
