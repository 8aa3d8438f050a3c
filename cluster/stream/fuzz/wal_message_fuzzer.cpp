// Only a data message for the expected position gives WAL, and that is the message's end.
#include <cstdint>

#include "base/check.h"
#include "cluster/stream/wal_message.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  const std::string message(bytes, bytes + size);
  const auto wal = pgquorum::stream::WalOfMessage(message, 1);
  if (wal && !wal->empty()) {
    PGQUORUM_CHECK(message.starts_with(std::string("w\0\0\0\0\0\0\0\1", 9)));
    PGQUORUM_CHECK(message.ends_with(*wal));
  }
  return 0;
}
