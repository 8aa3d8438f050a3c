#include "base/storage/log_record.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/little_endian.h"

#include "base/pure.h"

namespace pgquorum {
namespace {

constexpr std::size_t kChecksumBytes = 4;
constexpr std::size_t kCheckedHeaderBytes = 26;  // after the checksum, before the check

// Tells a header from arbitrary bytes before its length is believed, so that a search for records
// in a damaged region does not compute a checksum of megabytes at every position.
uint16_t HeaderCheck(const char* record, uint32_t seed) {
  return static_cast<uint16_t>(Crc32c({record + kChecksumBytes, kCheckedHeaderBytes}, ~seed));
}

uint32_t Checksum(const char* record, std::string_view payload, uint32_t seed) {
  uint32_t crc = Crc32c({record + kChecksumBytes, kLogRecordHeaderBytes - kChecksumBytes}, seed);
  return Crc32c(payload, crc);
}

}  // namespace

void EncodeLogRecord(const LogRecordHeader& header, std::string_view payload, uint32_t seed,
                     char* p) {
  PGQUORUM_CHECK(header.kind != 0 && payload.size() <= UINT32_MAX);
  StoreLittleEndian<uint32_t>(p + 4, static_cast<uint32_t>(payload.size()));
  StoreLittleEndian<uint64_t>(p + 8, header.first);
  StoreLittleEndian<uint64_t>(p + 16, header.second);
  StoreLittleEndian<uint32_t>(p + 24, header.durable_back);
  StoreLittleEndian<uint8_t>(p + 28, header.kind);
  StoreLittleEndian<uint8_t>(p + 29, header.tag);
  StoreLittleEndian<uint16_t>(p + 30, HeaderCheck(p, seed));
  StoreLittleEndian<uint32_t>(p, Checksum(p, payload, seed));
  payload.copy(p + kLogRecordHeaderBytes, payload.size());
  const std::size_t used = kLogRecordHeaderBytes + payload.size();
  std::memset(p + used, 0, LogRecordBytes(payload.size()) - used);
}

void AppendLogRecord(const LogRecordHeader& header, std::string_view payload, uint32_t seed,
                     std::string& out) {
  std::size_t start = out.size();
  out.resize(start + LogRecordBytes(payload.size()));
  EncodeLogRecord(header, payload, seed, out.data() + start);
}

std::optional<LogRecordHeader> ParseLogRecordHeader(std::string_view bytes, uint32_t seed,
                                                    std::size_t max_payload) {
  if (bytes.size() < kLogRecordHeaderBytes) {
    return std::nullopt;
  }
  const char* p = bytes.data();
  LogRecordHeader header;
  header.length = LoadLittleEndian<uint32_t>(p + 4);
  header.first = LoadLittleEndian<uint64_t>(p + 8);
  header.second = LoadLittleEndian<uint64_t>(p + 16);
  header.durable_back = LoadLittleEndian<uint32_t>(p + 24);
  header.kind = LoadLittleEndian<uint8_t>(p + 28);
  header.tag = LoadLittleEndian<uint8_t>(p + 29);
  bool valid = header.kind != 0 && header.length <= max_payload &&
               LoadLittleEndian<uint16_t>(p + 30) == HeaderCheck(p, seed);
  return valid ? std::optional(header) : std::nullopt;
}

std::optional<LogRecord> ParseLogRecord(std::string_view bytes, uint32_t seed,
                                        std::size_t max_payload) {
  std::optional<LogRecordHeader> header = ParseLogRecordHeader(bytes, seed, max_payload);
  if (!header || LogRecordBytes(header->length) > bytes.size()) {
    return std::nullopt;
  }
  LogRecord record;
  record.header = *header;
  record.payload = bytes.substr(kLogRecordHeaderBytes, header->length);
  record.bytes = LogRecordBytes(header->length);
  if (LoadLittleEndian<uint32_t>(bytes.data()) != Checksum(bytes.data(), record.payload, seed)) {
    return std::nullopt;
  }
  return record;
}

LogTail JudgeLogTail(std::string_view content, uint64_t from, uint32_t seed,
                     std::size_t max_payload) {
  LogTail tail;
  for (uint64_t at = from; at < content.size(); at += kLogRecordAlignment) {
    std::optional<LogRecord> record = ParseLogRecord(content.substr(at), seed, max_payload);
    if (!record) {
      continue;
    }
    if (at - std::min<uint64_t>(record->header.durable_back, at) > from) {
      tail.proven = true;
      return tail;
    }
    tail.torn_bytes = at + record->bytes - from;
    at += record->bytes - kLogRecordAlignment;
  }
  return tail;
}

}  // namespace pgquorum
