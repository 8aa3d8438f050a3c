// Any bytes survive compression, and as a compressed message they cause no crash.
#include <cstdint>

#include "base/check.h"
#include "cluster/stream/wal_codec.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::stream;
  const std::string input = "z" + std::string(bytes, bytes + size);
  WalDecompressor receiver;
  PGQUORUM_CHECK(receiver.Decompress(WalCompressor().Compress(input).value()).value() == input);
  const auto received = receiver.Decompress(input);
  PGQUORUM_CHECK(!received.ok() || received.value().size() <= kMaxMessageBytes);
  return 0;
}
