#include "multimaster/change/columns.h"

#include <algorithm>
#include <array>

#include "base/bytes.h"
#include "base/little_endian.h"
#include "multimaster/change/batch.h"
#include "multimaster/change/record.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// Where a batch has more columns, they share.
constexpr std::size_t kColumnParts = 64;

// Gives each table the parts behind those of the one that came before it.
class Tables {
 public:
  uint8_t FirstPartOf(const RowLayout& row) {
    auto found = std::ranges::find(begins_with_, row.relation);
    if (found == begins_with_.end()) {
      found = begins_with_.begin() + next_;
      *found = row.relation;
      next_ = (next_ + row.values) % kColumnParts;
    }
    return static_cast<uint8_t>(found - begins_with_.begin());
  }

 private:
  std::array<uint32_t, kColumnParts> begins_with_{};
  std::size_t next_ = 0;
};

}  // namespace

std::vector<std::string> ToColumns(std::string_view records) {
  std::vector<std::string> parts(kColumnParts);
  ByteWriter heads;
  Tables tables;
  for (std::string_view record; TakeFromBatch(records, record);) {
    RowLayout row = LayoutOf(record).value_or(RowLayout{0, record.size(), 0});
    uint8_t first = row.values == 0 ? 0 : tables.FirstPartOf(row);
    heads.U8(first);
    heads.U16(static_cast<uint16_t>(row.values));
    heads.Bytes(record.substr(0, row.head));
    bool whole = !record.empty();
    record.remove_prefix(row.head);
    for (std::size_t i = 0; i < row.values; ++i) {
      std::string_view value = TakeValue(record);
      whole = whole && !value.empty();
      parts[(first + i) % kColumnParts] += value;
    }
    if (!whole || !record.empty()) {
      return {};
    }
  }
  ByteWriter sizes;
  for (const std::string& part : parts) {
    sizes.U32(static_cast<uint32_t>(part.size()));
  }
  parts.insert(parts.begin(), std::move(sizes).Take());
  parts.push_back(std::move(heads).Take());
  return parts;
}

bool FromColumns(std::string_view columns, std::string& records) {
  ByteReader in(columns);
  ByteReader sizes(in.Raw(kColumnParts * sizeof(uint32_t)));
  std::array<std::string_view, kColumnParts> parts;
  for (std::string_view& part : parts) {
    part = in.Raw(sizes.U32());
  }
  records.clear();
  while (in.remaining() > 0) {
    std::size_t first = in.U8();
    std::size_t values = in.U16();
    records.append(sizeof(uint32_t), '\0');
    std::size_t begin = records.size();
    records += in.Bytes(kMaxBatchBytes);
    for (std::size_t i = 0; i < values; ++i) {
      std::string_view value = TakeValue(parts[(first + i) % kColumnParts]);
      if (value.empty()) {
        return false;
      }
      records += value;
    }
    StoreLittleEndian(&records[begin - sizeof(uint32_t)],
                      static_cast<uint32_t>(records.size() - begin));
  }
  return in.ok() && std::ranges::all_of(parts, &std::string_view::empty);
}

}  // namespace pgquorum::replication
