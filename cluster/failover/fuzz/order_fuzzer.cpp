// The reader of orders against any bytes: no crash, and what it accepts is written back as it was.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/failover/orders.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::failover;
  const std::string input = "\1" + std::string(bytes, bytes + size);
  if (const std::optional<Order> order = DecodeOrder(input)) {
    PGQUORUM_CHECK(input.starts_with(StoreOrder(*order).value));
    PGQUORUM_CHECK(*ToString(order->state) != '\0');
  }
  return 0;
}
