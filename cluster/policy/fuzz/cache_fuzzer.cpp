// A peer's row counts and block lists against any bytes.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/policy/cache_policy.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  namespace caches = pgquorum::caches;
  const std::string input(bytes, bytes + size);
  if (const auto counts = caches::DecodeRowCounts(input)) {
    const auto again = caches::DecodeRowCounts(Encode(*counts));
    PGQUORUM_CHECK(again && again->tables == counts->tables);
  }
  if (const auto slice = caches::DecodeSlice(input)) {
    PGQUORUM_CHECK(Encode(*slice) == input);
  }
  caches::DecodeStamp(input);
  caches::DecodeWarmth(input);
  caches::DecodeSliceRequest(caches::kHotBlocksTopic + input);
  return 0;
}
