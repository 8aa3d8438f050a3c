#include "multimaster/change/large_record.h"

#include <gtest/gtest.h>

#include <string>

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

RowRecord RowWithLongValues() {
  return {Operation::kUpdate,
          7,
          {},
          {Value::Of("1"), Value::Of(std::string(300, 'a')), Value::Of(std::string(5000, 'b')),
           Value::Null(), Value::Of("last")}};
}

TEST(LargeRecord, TheLargestValueTakesOverTheBuffer) {
  std::string record;
  EncodeBatchedRecord(RowWithLongValues(), record);
  std::string buffer = "earlier records" + record;
  const void* memory = buffer.data();
  Result<Record> decoded = DecodeLastRecord(buffer, record.size());
  ASSERT_TRUE(decoded.ok());
  const auto& row = std::get<RowRecord>(decoded.value());
  EXPECT_EQ(row, RowWithLongValues());
  EXPECT_EQ(row.image[2].data.data(), memory);
  EXPECT_TRUE(buffer.empty());
}

TEST(LargeRecord, OtherRecordsLeaveTheBufferAlone) {
  const RowRecord small = {Operation::kInsert, 7, {}, {Value::Of("1")}};
  for (const Record& record : {Record(CommitRecord{9, 1}), Record(small)}) {
    std::string buffer;
    EncodeBatchedRecord(record, buffer);
    const std::string before = buffer;
    Result<Record> decoded = DecodeLastRecord(buffer, buffer.size());
    ASSERT_TRUE(decoded.ok());
    EXPECT_EQ(decoded.value(), record);
    EXPECT_EQ(buffer, before);
  }
}

TEST(LargeRecord, ATruncatedRowIsRejected) {
  std::string record;
  EncodeBatchedRecord(RowWithLongValues(), record);
  for (std::size_t size = 0; size < record.size(); ++size) {
    std::string buffer = record.substr(0, size);
    EXPECT_FALSE(DecodeLastRecord(buffer, size).ok()) << size;
  }
}

}  // namespace
}  // namespace pgquorum::replication
