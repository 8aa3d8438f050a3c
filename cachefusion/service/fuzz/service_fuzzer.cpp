// The decoders of the service against hostile bytes: what decodes encodes again to the same bytes.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "cachefusion/service/envelope.h"
#include "cachefusion/service/hint.h"
#include "cachefusion/service/roster.h"
#include "cachefusion/service/shipment.h"

namespace {

template <typename Decode, typename Encode>
void RoundTrip(std::string_view bytes, Decode decode, Encode encode) {
  if (const auto decoded = decode(bytes); decoded.ok() && !bytes.empty()) {
    PGQUORUM_CHECK(encode(decoded.value()) == bytes);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, std::size_t size) {
  using namespace pgquorum::fusion;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  RoundTrip(bytes, DecodeEnvelope, EncodeEnvelope);
  RoundTrip(bytes, DecodeStatus, EncodeStatus);
  RoundTrip(bytes, DecodeArguments, EncodeArguments);
  static_cast<void>(DecodeShipment("pgquorum fusion" + std::string(bytes)));
  // Version 1 is written as version 2, so it is compared by value.
  if (!bytes.starts_with('\1')) {
    RoundTrip(bytes, DecodeRoster, EncodeRoster);
  } else if (const pgquorum::Result<Roster> roster = DecodeRoster(bytes); roster.ok()) {
    PGQUORUM_CHECK(DecodeRoster(EncodeRoster(roster.value())).value() == roster.value());
  }
  if (const pgquorum::Result<int> dop = ParseParallelHint(bytes, 1); dop.ok()) {
    PGQUORUM_CHECK(dop.value() >= 0);
  }
  return 0;
}
