#include "multimaster/change/batch.h"

#include <lz4.h>
#include <zstd.h>

#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "multimaster/change/columns.h"
#include "multimaster/change/record.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

constexpr std::size_t kLengthBytes = 4;
constexpr std::size_t kHeaderBytes = 1 + 1 + 8 + 8 + 1 + 4;
constexpr std::size_t kChecksumBytes = 4;
// The fastest of its levels that compresses text well; higher ones cost more than the link saves.
constexpr int kZstdLevel = 1;
// Below it, compression costs more than it saves.
constexpr std::size_t kWorthCompressing = 256;
// Fewer bytes have too few rows for columns; more are a huge value, which is not copied for it.
constexpr std::size_t kLeastByColumns = std::size_t{8} << 10;
constexpr std::size_t kMostByColumns = std::size_t{16} << 20;
// Of a part that pays for codes of its own.
constexpr std::size_t kWorthABlock = 1024;
// Beside those of Compression.
constexpr uint8_t kZstdByColumns = 3;

enum : uint8_t { kContinues = 1, kUnfinished = 2 };

Status MalformedBatch(std::string detail) {
  return Status::Error(kErrMalformedChange, "malformed batch of changes")
      .WithDetail(std::move(detail));
}

BatchHeader GetHeader(ByteReader& in) {
  BatchHeader header;
  if (in.U8() != kBatchVersion) {
    in.Fail();
  }
  uint8_t flags = in.U8();
  header.continues = (flags & kContinues) != 0;
  header.unfinished = (flags & kUnfinished) != 0;
  header.from = in.U64();
  header.to = in.U64();
  if (flags > (kContinues | kUnfinished) || header.to < header.from) {
    in.Fail();
  }
  return header;
}

// One frame of `size` bytes, into `out`. Returns how many it has; 0: not fewer.
std::size_t CompressParts(ZSTD_CCtx* context, const std::vector<std::string>& parts,
                          std::size_t size, std::string& out) {
  out.resize(size);
  ZSTD_outBuffer to{out.data(), out.size(), 0};
  ZSTD_CCtx_reset(context, ZSTD_reset_session_only);
  ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, kZstdLevel);
  ZSTD_CCtx_setPledgedSrcSize(context, size);
  for (const std::string& part : parts) {
    ZSTD_inBuffer from{part.data(), part.size(), 0};
    ZSTD_EndDirective then = &part == &parts.back()        ? ZSTD_e_end
                             : part.size() >= kWorthABlock ? ZSTD_e_flush
                                                           : ZSTD_e_continue;
    if (ZSTD_compressStream2(context, &to, &from, then) != 0 || from.pos != from.size) {
      return 0;
    }
  }
  return to.pos;
}

}  // namespace

void AddToBatch(std::string_view record, std::string& records) {
  PGQUORUM_CHECK(records.size() + kLengthBytes + record.size() <= kMaxBatchBytes);
  auto length = static_cast<uint32_t>(record.size());
  char bytes[kLengthBytes];
  for (char& byte : bytes) {
    byte = static_cast<char>(length);
    length >>= 8;
  }
  records.append(bytes, kLengthBytes);
  records.append(record);
}

bool TakeFromBatch(std::string_view& records, std::string_view& record) {
  if (records.empty()) {
    return false;
  }
  ByteReader in(records);
  record = in.Bytes(kMaxBatchBytes);
  records.remove_prefix(in.ok() ? kLengthBytes + record.size() : records.size());
  return true;
}

Result<BatchHeader> PeekBatch(std::string_view bytes) {
  ByteReader in(bytes);
  BatchHeader header = GetHeader(in);
  return in.ok() ? Result<BatchHeader>(header) : MalformedBatch("Its header is damaged.");
}

void BatchCodec::FreeCompressor::operator()(ZSTD_CCtx_s* context) const {
  ZSTD_freeCCtx(context);
}

void BatchCodec::FreeDecompressor::operator()(ZSTD_DCtx_s* context) const {
  ZSTD_freeDCtx(context);
}

BatchCodec::BatchCodec() : compressor_(ZSTD_createCCtx()), decompressor_(ZSTD_createDCtx()) {
  PGQUORUM_CHECK(compressor_ && decompressor_);
}

BatchCodec::~BatchCodec() = default;

void BatchCodec::Encode(const BatchHeader& header, std::string_view records,
                        Compression compression, std::string& out) {
  std::string_view payload = records;
  std::size_t size = 0;
  std::size_t plain = records.size();
  auto form = static_cast<uint8_t>(compression);
  bool by_columns =
      compression == Compression::kZstd && plain >= kLeastByColumns && plain <= kMostByColumns;
  std::vector<std::string> parts = by_columns ? ToColumns(records) : std::vector<std::string>();
  if (records.size() < kWorthCompressing) {
    size = records.size();
  } else if (!parts.empty()) {
    form = kZstdByColumns;
    plain = 0;
    for (const std::string& part : parts) {
      plain += part.size();
    }
    size = CompressParts(compressor_.get(), parts, plain, scratch_);
  } else if (compression == Compression::kZstd) {
    scratch_.resize(ZSTD_compressBound(records.size()));
    size = ZSTD_compressCCtx(compressor_.get(), scratch_.data(), scratch_.size(), records.data(),
                             records.size(), kZstdLevel);
    size = ZSTD_isError(size) != 0 ? 0 : size;
  } else if (compression == Compression::kLz4) {
    scratch_.resize(static_cast<std::size_t>(LZ4_compressBound(static_cast<int>(records.size()))));
    size = static_cast<std::size_t>(LZ4_compress_default(records.data(), scratch_.data(),
                                                         static_cast<int>(records.size()),
                                                         static_cast<int>(scratch_.size())));
  }
  if (size == 0 || size >= records.size()) {
    form = static_cast<uint8_t>(Compression::kNone);
    plain = records.size();
  } else {
    payload = std::string_view(scratch_).substr(0, size);
  }
  ByteWriter writer(std::move(out));
  writer.Reserve(kHeaderBytes + payload.size() + kChecksumBytes);
  writer.U8(kBatchVersion);
  writer.U8(static_cast<uint8_t>((header.continues ? kContinues : 0) |
                                 (header.unfinished ? kUnfinished : 0)));
  writer.U64(header.from);
  writer.U64(header.to);
  writer.U8(form);
  writer.U32(static_cast<uint32_t>(plain));
  writer.Raw(payload);
  writer.U32(Crc32c(writer.data()));
  out = std::move(writer).Take();
}

Result<BatchHeader> BatchCodec::Decode(std::string_view bytes, std::string& records) {
  if (bytes.size() < kHeaderBytes + kChecksumBytes) {
    return MalformedBatch("It is shorter than any batch.");
  }
  std::string_view body = bytes.substr(0, bytes.size() - kChecksumBytes);
  ByteReader tail(bytes.substr(body.size()));
  if (tail.U32() != Crc32c(body)) {
    return MalformedBatch("Its checksum does not match.");
  }
  ByteReader in(body);
  BatchHeader header = GetHeader(in);
  uint8_t compression = in.U8();
  std::size_t size = in.U32();
  if (!in.ok() || size > kMaxBatchBytes) {
    return MalformedBatch("A field is out of bounds, or it has another version.");
  }
  std::string_view payload = body.substr(kHeaderBytes);
  std::size_t got = size + 1;
  const bool by_columns = compression == kZstdByColumns;
  if (compression == static_cast<uint8_t>(Compression::kNone)) {
    records.assign(payload);
    got = payload.size();
  } else if ((compression == static_cast<uint8_t>(Compression::kZstd) || by_columns) &&
             ZSTD_getFrameContentSize(payload.data(), payload.size()) == size) {
    std::string& plain = by_columns ? scratch_ : records;
    plain.resize(size);
    got = ZSTD_decompressDCtx(decompressor_.get(), plain.data(), size, payload.data(),
                              payload.size());
  } else if (compression == static_cast<uint8_t>(Compression::kLz4) &&
             size / 256 <= payload.size()) {  // its best; a hostile size must not take memory
    records.resize(size);
    int taken = LZ4_decompress_safe(payload.data(), records.data(),
                                    static_cast<int>(payload.size()), static_cast<int>(size));
    got = taken < 0 ? size + 1 : static_cast<std::size_t>(taken);
  }
  if (got != size || (by_columns && !FromColumns(scratch_, records))) {
    records.clear();
    return MalformedBatch("Its records cannot be decompressed.");
  }
  return header;
}

Result<uint64_t> WholeBehind(std::string_view bytes) {
  Result<BatchHeader> header = PeekBatch(bytes);
  if (!header.ok() || !header.value().continues) {
    return header.ok() ? Result<uint64_t>(header.value().from) : header.status();
  }
  std::string records;
  if (Result<BatchHeader> decoded = BatchCodec().Decode(bytes, records); !decoded.ok()) {
    return decoded.status();
  }
  std::string_view rest = records;
  for (std::string_view next; TakeFromBatch(rest, next);) {
    Result<Record> record = DecodeRecord(next);
    if (!record.ok()) {
      return record.status();
    }
    if (const auto* commit = std::get_if<CommitRecord>(&record.value())) {
      return commit->end_lsn;
    }
  }
  return header.value().to;
}

}  // namespace pgquorum::replication
