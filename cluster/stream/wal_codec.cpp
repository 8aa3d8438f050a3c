#include "cluster/stream/wal_codec.h"

#include "base/crc32c.h"
#include "base/little_endian.h"

#include "base/pure.h"

namespace pgquorum::stream {
namespace {

constexpr std::size_t kLengthOffset = 1;
constexpr std::size_t kChecksumOffset = 5;
constexpr std::size_t kHeaderBytes = 9;
constexpr int kLevel = 1;
constexpr int kWindowLog = 20;

Status OutOfMemory() {
  return Status::Error("53200", "out of memory for the compression of WAL");
}

Status Malformed() {
  return Status::Error("08P01", "invalid compressed WAL message received from the upstream server");
}

}  // namespace

Result<std::string_view> WalCompressor::Compress(std::string_view message) {
  if (!context_) {
    context_.reset(ZSTD_createCCtx());
    if (!context_) {
      return OutOfMemory();
    }
    ZSTD_CCtx_setParameter(context_.get(), ZSTD_c_compressionLevel, kLevel);
    ZSTD_CCtx_setParameter(context_.get(), ZSTD_c_windowLog, kWindowLog);
  }
  buffer_.resize(kHeaderBytes + ZSTD_compressBound(message.size()));
  buffer_[0] = kCompressedMessage;
  StoreLittleEndian(&buffer_[kLengthOffset], static_cast<uint32_t>(message.size()));
  StoreLittleEndian(&buffer_[kChecksumOffset], Crc32c(message));
  ZSTD_inBuffer in = {message.data(), message.size(), 0};
  ZSTD_outBuffer out = {buffer_.data(), buffer_.size(), kHeaderBytes};
  if (const std::size_t left = ZSTD_compressStream2(context_.get(), &out, &in, ZSTD_e_flush);
      left != 0) {
    return Status::Error("XX000", "could not compress WAL").WithDetail(ZSTD_getErrorName(left));
  }
  return std::string_view(buffer_.data(), out.pos);
}

Result<std::string_view> WalDecompressor::Decompress(std::string_view compressed) {
  if (!context_) {
    context_.reset(ZSTD_createDCtx());
    if (!context_) {
      return OutOfMemory();
    }
    ZSTD_DCtx_setParameter(context_.get(), ZSTD_d_windowLogMax, kWindowLog);
  }
  const std::size_t length =
      compressed.size() < kHeaderBytes ? 0 : LoadLittleEndian<uint32_t>(&compressed[kLengthOffset]);
  if (length == 0 || length > kMaxMessageBytes) {
    return Malformed();
  }
  buffer_.resize(length + 1);  // so that a longer message shows
  ZSTD_inBuffer in = {compressed.data(), compressed.size(), kHeaderBytes};
  ZSTD_outBuffer out = {buffer_.data(), buffer_.size(), 0};
  const bool failed = ZSTD_isError(ZSTD_decompressStream(context_.get(), &out, &in)) != 0;
  const std::string_view message(buffer_.data(), out.pos);
  // A standby acknowledges WAL before replay checks its records.
  if (failed || in.pos != in.size || out.pos != length ||
      Crc32c(message) != LoadLittleEndian<uint32_t>(&compressed[kChecksumOffset])) {
    return Malformed();
  }
  return message;
}

}  // namespace pgquorum::stream
