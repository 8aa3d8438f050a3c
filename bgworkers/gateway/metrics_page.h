// What the files that list the metrics of /metrics share. Each metric is one call with its name,
// its help text and its value; tap/t/monitoring/002_metrics.py keeps docs/reference/metrics.md
// equal to them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "bgworkers/gateway/scrape.h"
#include "cluster/stats/exposition.h"
#include "pgcommon/cluster_summary.h"

namespace pgquorum::gateway {

// Names get the prefix pgquorum_. Every metric is declared on every server; a negative value is
// unknown and gives no sample.
class MetricsPage {
 public:
  explicit MetricsPage(stats::Labels common) : text_(common) {}

  // Whether the metrics that follow have samples on this server.
  void Enable(bool enabled) { enabled_ = enabled; }

  void Begin(std::string_view name, stats::MetricType type, std::string_view help) {
    text_.Begin("pgquorum_" + std::string(name), type, help);
  }
  void Gauge(std::string_view name, std::string_view help) {
    Begin(name, stats::MetricType::kGauge, help);
  }
  void Counter(std::string_view name, std::string_view help) {
    Begin(name, stats::MetricType::kCounter, help);
  }
  void Gauge(std::string_view name, auto value, std::string_view help) {
    Gauge(name, help);
    Add(value);
  }
  void Counter(std::string_view name, auto value, std::string_view help) {
    Counter(name, help);
    Add(value);
  }
  void Add(auto value, stats::Labels labels = {}) {
    if (enabled_) {
      text_.Add(static_cast<double>(value), labels);
    }
  }
  // `count_below(exponent)`: how many durations were shorter than 2^exponent microseconds.
  void Durations(std::string_view name, std::string_view help, uint64_t count, uint64_t sum_us,
                 auto count_below) {
    Begin(name, stats::MetricType::kHistogram, help);
    std::vector<stats::Bucket> buckets;
    for (unsigned exponent = kShortestBucket; exponent <= kLongestBucket; ++exponent) {
      buckets.push_back({(1U << exponent) / 1e6, count_below(exponent)});
    }
    if (enabled_) {
      text_.AddHistogram(buckets, count, static_cast<double>(sum_us) / 1e6);
    }
  }

  std::string Take() && { return std::move(text_).Take(); }

 private:
  static constexpr unsigned kShortestBucket = 6;  // 64 microseconds
  static constexpr unsigned kLongestBucket = 25;  // 34 seconds

  stats::Exposition text_;
  bool enabled_ = true;
};

inline double FromMilli(int64_t thousandths) {
  return static_cast<double>(thousandths) / 1e3;
}

inline double FromMicro(int64_t millionths) {
  return static_cast<double>(millionths) / 1e6;
}

// What the consensus worker has published, read once for a scrape.
struct ClusterReading {
  bool member = false;
  bool fresh = false;  // the worker is alive and knows its cluster; else `members` is empty
  shared::NodeView view{};
  std::vector<shared::MemberStats> members;  // in the order of the view's
  shared::MemberStats own;
  shared::WorkerStats worker;
};

// metrics_cluster.cpp
void AddClusterMetrics(const Scrape& scrape, const shared::Root& root,
                       const ClusterReading& cluster, MetricsPage& page);
// metrics_features.cpp
void AddFeatureMetrics(MetricsPage& page);
// metrics_router.cpp
void AddRouterMetrics(const http::Node& own, MetricsPage& page);

}  // namespace pgquorum::gateway
