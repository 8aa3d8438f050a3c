// Change records on their way: a stretch of one site's log, its records compressed together. It is
// made once, stored, and sent to every peer as it is. FORMAT.md has the bytes.
//
// Batches of a site form a chain: each begins where the one before it ended. Whoever has applied
// everything up to a position goes on with the batch behind it, or finds out that one is missing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

struct ZSTD_CCtx_s;
struct ZSTD_DCtx_s;

namespace pgquorum::replication {

inline constexpr uint8_t kBatchVersion = 1;
// Of all records together, each with its length: a full batch, and behind it a record as large as
// the server makes them.
inline constexpr std::size_t kMaxBatchBytes = (std::size_t{1} << 30) + (std::size_t{1} << 27);

enum class Compression : uint8_t { kNone = 0, kLz4 = 1, kZstd = 2 };

struct BatchHeader {
  // Transactions that end at or before `from` are in earlier batches; those that end at or before
  // `to` are complete with this one. Positions of the site's log.
  uint64_t from = 0;
  uint64_t to = 0;
  // A large transaction goes over several batches. All say where it ends, and only the last one is
  // not `unfinished`. When the next batch does not continue it, the site has begun it again.
  bool continues = false;   // it begins inside of a transaction
  bool unfinished = false;  // it ends inside of one
  bool operator==(const BatchHeader&) const = default;
};

// Puts a record behind the others of a batch.
void AddToBatch(std::string_view record, std::string& records);

// The next record of a batch's; `records` loses it. False at the end. What AddToBatch did not write
// ends the batch with a record that no decoder takes.
bool TakeFromBatch(std::string_view& records, std::string_view& record);

// Reads nothing but the header; the rest may be damaged. kErrMalformedChange.
Result<BatchHeader> PeekBatch(std::string_view bytes);

// For who reads from this batch on: every transaction that ends behind the returned position comes
// whole. kErrMalformedChange.
Result<uint64_t> WholeBehind(std::string_view bytes);

// Keeps the memory that compression needs. Not for several threads.
class BatchCodec {
 public:
  BatchCodec();
  ~BatchCodec();

  // Replaces what is in `out`. Records that do not become smaller stay as they are.
  void Encode(const BatchHeader& header, std::string_view records, Compression compression,
              std::string& out);
  // Replaces what is in `records`. kErrMalformedChange for anything that Encode does not write.
  Result<BatchHeader> Decode(std::string_view bytes, std::string& records);

 private:
  struct FreeCompressor {
    void operator()(ZSTD_CCtx_s* context) const;
  };
  struct FreeDecompressor {
    void operator()(ZSTD_DCtx_s* context) const;
  };
  std::unique_ptr<ZSTD_CCtx_s, FreeCompressor> compressor_;
  std::unique_ptr<ZSTD_DCtx_s, FreeDecompressor> decompressor_;
  std::string scratch_;
};

}  // namespace pgquorum::replication

#include "base/pure.h"
