#include "multimaster/change/large_record.h"

#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>

#include "base/pure.h"

namespace pgquorum::replication {

Result<Record> DecodeLastRecord(std::string& buffer, std::size_t size) {
  constexpr std::size_t kValueHeaderBytes = 1 + sizeof(uint32_t);  // kind and length
  constexpr std::size_t kLeastWithHeader = 1 + UINT8_MAX + kValueHeaderBytes;
  const std::string_view record = std::string_view(buffer).substr(buffer.size() - size);
  const RowLayout layout = LayoutOf(record).value_or(RowLayout{});
  std::string_view values = record.substr(layout.head);
  std::string_view largest;
  std::size_t column = 0;
  for (std::size_t i = 0; i < layout.values; ++i) {
    const std::string_view value = TakeValue(values);
    if (value.size() > largest.size()) {
      largest = value;
      column = i;
    }
  }
  if (largest.size() < kLeastWithHeader) {
    return DecodeRecord(record);
  }
  const auto before = static_cast<std::size_t>(largest.data() - record.data());
  std::string without(record.substr(0, before));
  without += static_cast<char>(Value::Kind::kNull);
  without += record.substr(before + largest.size());
  Result<Record> decoded = DecodeRecord(without);
  if (!decoded.ok()) {
    return decoded;
  }
  Record row = std::move(decoded).value();
  buffer.erase(0, buffer.size() - size + before + kValueHeaderBytes);
  buffer.resize(largest.size() - kValueHeaderBytes);
  std::get<RowRecord>(row).image[column] = Value::Of(std::exchange(buffer, {}));
  return row;
}

}  // namespace pgquorum::replication
