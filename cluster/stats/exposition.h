// Writes Prometheus's text format, version 0.0.4.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <utility>

namespace pgquorum::stats {

enum class MetricType : uint8_t { kCounter, kGauge, kHistogram, kUntyped };

// Name and value. The value may be any bytes; a label with an empty one is left out.
using Label = std::pair<std::string_view, std::string_view>;
using Labels = std::initializer_list<Label>;

struct Bucket {
  double bound;
  uint64_t count;  // of all values up to the bound
};

class Exposition {
 public:
  // Every sample gets these labels.
  explicit Exposition(Labels common);

  // Starts a metric. It is declared even if no sample follows.
  void Begin(std::string_view name, MetricType type, std::string_view help);
  // A negative value is unknown, and gives no sample.
  void Add(double value, Labels labels = {});
  void AddHistogram(std::span<const Bucket> buckets, uint64_t count, double sum);

  std::string Take() && { return std::move(text_); }

 private:
  void AddLine(std::string_view suffix, double value, Labels labels);

  std::string common_;
  std::string name_;
  std::string text_;
};

}  // namespace pgquorum::stats

#include "base/pure.h"
