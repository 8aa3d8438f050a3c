// Compresses the messages of one replication connection. They share one Zstandard stream, so the
// few records of a commit profit from those before them, and must be read in order.
//
//   'z', u32 length and u32 CRC-32C of the message (little endian), the stream's next bytes
#pragma once

#include <zstd.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::stream {

inline constexpr char kCompressedMessage = 'z';
// Above what a WAL sender puts into one, which is 16 pages of up to 64 kB.
inline constexpr std::size_t kMaxMessageBytes = std::size_t{2} << 20;

// Of both classes, a result is valid until the next call, and an error ends the stream.

class WalCompressor {
 public:
  Result<std::string_view> Compress(std::string_view message);

 private:
  std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context_{nullptr, ZSTD_freeCCtx};
  std::string buffer_;
};

class WalDecompressor {
 public:
  Result<std::string_view> Decompress(std::string_view compressed);

 private:
  std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context_{nullptr, ZSTD_freeDCtx};
  std::string buffer_;
};

}  // namespace pgquorum::stream

#include "base/pure.h"
