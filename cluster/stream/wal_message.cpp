#include "cluster/stream/wal_message.h"

#include <endian.h>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::stream {

std::optional<std::string_view> WalOfMessage(std::string_view message, uint64_t next) {
  constexpr std::size_t kDataHeaderBytes = 25;
  if (message.starts_with('k')) {
    return std::string_view();
  }
  ByteReader in(message);
  if (message.size() < kDataHeaderBytes || in.U8() != 'w' || be64toh(in.U64()) != next) {
    return std::nullopt;
  }
  return message.substr(kDataHeaderBytes);
}

std::string StatusUpdate(uint64_t flushed, uint64_t replayed) {
  constexpr uint64_t kUnknownTime = 0;
  ByteWriter out;
  out.U8('r');
  for (const uint64_t field : {flushed, flushed, replayed, kUnknownTime}) {
    out.U64(htobe64(field));
  }
  out.Bool(false);  // no reply is wanted
  return std::string(out.data());
}

}  // namespace pgquorum::stream
