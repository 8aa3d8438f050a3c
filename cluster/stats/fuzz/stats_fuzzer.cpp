// Any bytes as a peer's measurements, as the kernel's files and as a label.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/stats/exposition.h"
#include "cluster/stats/health_score.h"
#include "cluster/stats/host_meter.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::stats;
  const std::string input(bytes, bytes + std::min<std::size_t>(size, 2048));
  if (const std::optional<NodeStats> stats = DecodeNodeStats("\1" + input)) {
    PGQUORUM_CHECK(DecodeNodeStats(Encode(*stats)) == stats);
    const int32_t score = Score(JudgeResources(*stats));
    PGQUORUM_CHECK(score >= 0 && score <= 100);
  }

  HostMeter meter;
  for (const int64_t second : {1, 2}) {
    const std::size_t half = input.size() / 2;
    const auto read = [&](const std::string&) {
      return input.substr(second == 1 ? 0 : half, half);
    };
    const HostLoad load = meter.Measure(second * kSecondNs, {read, {0}, {{1, 2, "8:0"}}});
    PGQUORUM_CHECK(load.cpu_permille >= kUnknown && load.cpu_permille <= 1000);
  }

  Exposition page({{"label", input}});
  page.Begin("metric", MetricType::kGauge, input);
  page.Add(1);
  PGQUORUM_CHECK(std::ranges::count(std::move(page).Take(), '\n') == 3);
  return 0;
}
