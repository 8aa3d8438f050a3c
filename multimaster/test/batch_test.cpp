#include "multimaster/change/batch.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/random.h"
#include "multimaster/change/columns.h"
#include "multimaster/change/record.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

const BatchHeader kHeader{100, 250, true, true};

std::string Records(std::size_t count) {
  std::string records;
  for (std::size_t i = 0; i < count; ++i) {
    AddToBatch("record " + std::to_string(i) + " with a text that repeats", records);
  }
  return records;
}

TEST(Batch, ComesBackWithEachCompression) {
  BatchCodec codec;
  std::string bytes;
  std::string back;
  for (Compression compression : {Compression::kNone, Compression::kLz4, Compression::kZstd}) {
    for (std::size_t count : {0, 1, 3, 2000}) {
      std::string records = Records(count);
      codec.Encode(kHeader, records, compression, bytes);
      Result<BatchHeader> header = codec.Decode(bytes, back);
      ASSERT_TRUE(header.ok()) << header.status().ToString();
      EXPECT_EQ(header.value(), kHeader);
      EXPECT_EQ(PeekBatch(bytes).value(), kHeader);
      EXPECT_EQ(back, records);
      if (count == 2000 && compression != Compression::kNone) {
        EXPECT_LT(bytes.size() * 4, records.size());
      }
    }
  }
}

// Of `tables` tables in turns, each with a column more than the one before.
std::string Rows(uint32_t count, uint32_t tables) {
  std::string records;
  std::string bytes;
  Random random(1);
  for (uint32_t i = 0; i < count; ++i) {
    RowRecord row{Operation::kUpdate, i % tables, {}, {}};
    row.known.life = i % 100 == 0 ? Stamp{Hlc(5), {SiteId(3), 1}} : Stamp();
    row.image = {Value::Of(std::to_string(100'000 + i)),
                 Value::Of(std::string(i % 100 == 0 ? 300 : 0, 'x')),
                 Value::Of(std::to_string(random.Below(7))), Value::Of("the same in all rows"),
                 Value::Of(random.Below(2) == 0 ? "t" : "f")};
    row.image.resize(row.image.size() + row.relation, Value::Null());
    EncodeBatchedRecord(row, bytes);
    AddToBatch(bytes, records);
  }
  EncodeBatchedRecord(CommitRecord{1, count}, bytes);
  AddToBatch(bytes, records);
  return records;
}

TEST(Batch, RowsAreSmallerByColumns) {
  BatchCodec codec;
  std::string by_columns;
  std::string by_rows;
  std::string back;
  for (uint32_t tables : {100, 3, 1}) {
    std::string records = Rows(1000, tables);
    codec.Encode(kHeader, records, Compression::kZstd, by_columns);
    ASSERT_TRUE(codec.Decode(by_columns, back).ok());
    EXPECT_EQ(back, records);
    records += "?";  // no record: all stays in its order
    codec.Encode(kHeader, records, Compression::kZstd, by_rows);
    ASSERT_TRUE(codec.Decode(by_rows, back).ok());
    EXPECT_EQ(back, records);
  }
  EXPECT_LT(by_columns.size() * 2, by_rows.size());
}

TEST(Batch, ColumnsThatDoNotAddUpAreRefused) {
  std::string columns;
  for (const std::string& part : ToColumns(Rows(3, 2))) {
    columns += part;
  }
  std::string back;
  ASSERT_TRUE(FromColumns(columns, back));
  constexpr std::size_t kCommitBytes = 7 + 14;  // which has no part in the columns
  for (std::size_t i = 0; i < columns.size(); ++i) {
    EXPECT_EQ(FromColumns(columns.substr(0, i), back), i == columns.size() - kCommitBytes) << i;
  }
}

TEST(Batch, RecordsComeInTheirOrder) {
  std::string records;
  std::vector<std::string> expected = {"one", "", std::string(100'000, 'x')};
  for (const std::string& record : expected) {
    AddToBatch(record, records);
  }
  std::string_view rest = records;
  std::string_view record;
  for (const std::string& one : expected) {
    ASSERT_TRUE(TakeFromBatch(rest, record));
    EXPECT_EQ(record, one);
  }
  EXPECT_FALSE(TakeFromBatch(rest, record));
}

// They stay on disks over upgrades.
TEST(Batch, BytesStayTheSame) {
  BatchCodec codec;
  std::string bytes;
  codec.Encode({1, 2, false, false}, "abc", Compression::kZstd, bytes);
  std::string expected("\x01\x00\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x00\x03\0\0\0abc", 26);
  EXPECT_EQ(bytes.substr(0, bytes.size() - 4), expected);
}

TEST(Batch, SaysBehindWhichPositionItsTransactionsAreWhole) {
  auto whole_behind = [](const BatchHeader& header, const std::vector<Record>& content) {
    std::string records;
    for (const Record& record : content) {
      std::string encoded;
      EncodeBatchedRecord(record, encoded);
      AddToBatch(encoded, records);
    }
    std::string bytes;
    BatchCodec().Encode(header, records, Compression::kLz4, bytes);
    return WholeBehind(bytes).value();
  };
  const std::vector<Record> commits = {CommitRecord{150, 1}, CommitRecord{200, 1}};
  EXPECT_EQ(whole_behind({100, 250, false, false}, commits), 100U);
  EXPECT_EQ(whole_behind({100, 250, true, false}, commits), 150U);
  EXPECT_EQ(whole_behind({100, 250, true, true}, {}), 250U);
}

TEST(Batch, DamageIsFound) {
  BatchCodec codec;
  std::string bytes;
  std::string back;
  codec.Encode(kHeader, Records(50), Compression::kZstd, bytes);
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    std::string damaged = bytes;
    damaged[i] = static_cast<char>(damaged[i] ^ 0x10);
    EXPECT_EQ(codec.Decode(damaged, back).status().sqlstate(), kErrMalformedChange) << i;
    EXPECT_EQ(codec.Decode(bytes.substr(0, i), back).status().sqlstate(), kErrMalformedChange) << i;
  }
  std::string_view rest = "\xff\xff\xff\xff records";
  std::string_view record;
  ASSERT_TRUE(TakeFromBatch(rest, record));
  EXPECT_FALSE(DecodeRecord(record).ok());
  EXPECT_FALSE(TakeFromBatch(rest, record));
}

}  // namespace
}  // namespace pgquorum::replication
