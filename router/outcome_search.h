// How a primary answers a router's questions: fence, then scan. Servers and the simulator use this
// header without the library.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "router/bug.h"
#include "router/outcome_messages.h"

namespace pgquorum::router {

// Judges the records of one timeline, in their order.
class MarkerScan {
 public:
  // `finding` is kept up to date.
  void Seek(const OutcomeQuestion& question, Finding& finding) {
    finding = {Finding::Kind::kNothing};
    sought_.emplace(question.backend, Sought{question, finding});
  }

  void OnNoop(uint32_t xid, std::string_view data) {
    const std::optional<Marker> marker = ParseMarker(data);
    if (!marker) {
      return;
    }
    for (auto [it, end] = sought_.equal_range(marker->backend); it != end; ++it) {
      Sought& sought = it->second;
      if (marker->request < sought.question.request) {
        continue;
      }
      if (marker->kind != MarkerKind::kEscape) {
        committing_.emplace(xid, std::pair(&sought, *marker));
      } else if (!PGQUORUM_ROUTER_BUG(kEscapeIgnored)) {
        sought.finding.kind = Finding::Kind::kEscape;
      }
    }
    if (PGQUORUM_ROUTER_BUG(kMarkerSuffices)) {
      OnCommit(xid, 0);
    }
  }

  void OnCommit(uint32_t xid, uint64_t end_lsn) {
    for (auto [it, end] = committing_.equal_range(xid); it != end; it = committing_.erase(it)) {
      const auto& [sought, marker] = it->second;
      if (sought->finding.kind != Finding::Kind::kEscape) {
        sought->finding = {
            Finding::Kind::kCommit, marker, {sought->question.start.timeline, end_lsn}};
      }
    }
  }

 private:
  struct Sought {
    const OutcomeQuestion& question;
    Finding& finding;
  };

  std::multimap<uint64_t, Sought> sought_;                          // by backend
  std::multimap<uint32_t, std::pair<Sought*, Marker>> committing_;  // by transaction id
};

// Of a settled primary.
struct PrimaryHistory {
  uint64_t generation = 0;
  uint32_t timeline = 0;
  uint32_t lossless_since = 0;              // commits of earlier timelines may have been lost
  std::map<uint32_t, uint64_t> forks = {};  // where each ancestor timeline ends
};

class SearchHost {
 public:
  // Tells the backend to exit. True if it has, and so can commit no more.
  virtual bool EndBackend(uint64_t backend) = 0;
  // The end of a new record that the quorum has, while the lease still runs. Empty: not now.
  virtual std::optional<uint64_t> FlushToQuorum() = 0;
  // Passes every record between the two positions. False if one cannot be read.
  virtual bool Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) = 0;

 protected:
  ~SearchHost() = default;
};

namespace search {

using ByStart = std::multimap<uint64_t, std::pair<const OutcomeQuestion*, Finding*>>;

// One scan serves all. If it fails, the oldest request gives up, so that it does not take the
// others with it.
inline void ScanTimeline(SearchHost& host, ByStart open, uint64_t end_lsn) {
  while (!open.empty()) {
    MarkerScan scan;
    for (const auto& [start, entry] : open) {
      scan.Seek(*entry.first, *entry.second);
    }
    const uint64_t oldest = open.begin()->first;
    if (oldest >= end_lsn || host.Scan(oldest, end_lsn, scan) || PGQUORUM_ROUTER_BUG(kGapIgnored)) {
      return;
    }
    for (auto [it, end] = open.equal_range(oldest); it != end; it = open.erase(it)) {
      *it->second.second = {Finding::Kind::kMissingWal};
    }
  }
}

}  // namespace search

inline std::vector<Finding> Search(SearchHost& host, const PrimaryHistory& history,
                                   const std::vector<OutcomeQuestion>& questions) {
  std::vector<Finding> findings(questions.size());
  std::map<uint32_t, search::ByStart> by_timeline;
  for (std::size_t i = 0; i < questions.size(); ++i) {
    const OutcomeQuestion& question = questions[i];
    const uint32_t timeline = question.start.timeline;
    const bool ended = timeline < history.timeline;
    const bool lossy = timeline < history.lossless_since && !PGQUORUM_ROUTER_BUG(kLossIgnored);
    if (question.generation != history.generation ||
        (ended && (lossy || !history.forks.contains(timeline)))) {
      findings[i].kind = Finding::Kind::kPossibleLoss;
    } else if (ended || (timeline == history.timeline && (PGQUORUM_ROUTER_BUG(kBackendNotEnded) ||
                                                          host.EndBackend(question.backend)))) {
      by_timeline[timeline].emplace(question.start.lsn, std::pair(&question, &findings[i]));
    }
  }
  for (auto& [timeline, open] : by_timeline) {
    const bool ended = timeline < history.timeline;
    if (const auto end_lsn = ended ? history.forks.at(timeline) : host.FlushToQuorum()) {
      search::ScanTimeline(host, std::move(open), *end_lsn);
    }
  }
  return findings;
}

}  // namespace pgquorum::router

#include "base/pure.h"
