// Change records, batches and row metadata, as the releases wrote them.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/test/release_golden.h"
#include "multimaster/change/batch.h"
#include "multimaster/change/dead_letter.h"
#include "multimaster/change/record.h"
#include "multimaster/conflict/kept.h"
#include "multimaster/conflict/marks.h"
#include "multimaster/crdt/tally.h"

#include "base/pure.h"

namespace pgquorum::replication::release {
namespace {

Stamp At(uint64_t time) {
  return {Hlc(time), {SiteId(2), 1}};
}

Knowledge FullKnowledge() {
  Knowledge known{At(5), At(4), {}, {At(6), At(7)}, {Value::Of("1"), Value::Of("old")}, At(3)};
  known.seen.Raise({SiteId(3), 1}, 5);
  return known;
}

// From 8 kB on, zstd compresses a batch by columns.
std::vector<Record> Transaction(std::size_t bytes) {
  return {
      BeginRecord{At(8), 100},
      RelationRecord{7, "public", "t", {{"id", true}, {"note", false}}},
      RowRecord{Operation::kInsert, 7, {}, {Value::Of("1"), Value::Of(std::string(bytes, 'x'))}},
      RowRecord{Operation::kUpdate, 7, FullKnowledge(), {Value::Of("1"), Value::Unchanged()}},
      RowRecord{Operation::kDelete, 7, {}, {Value::Of("1"), Value::Null()}},
      CommitRecord{200, 3}};
}

std::string Batched(const std::vector<Record>& records) {
  std::string batched;
  std::string bytes;
  for (const Record& record : records) {
    EncodeBatchedRecord(record, bytes);
    AddToBatch(bytes, batched);
  }
  return batched;
}

std::vector<Record> Decoded(std::string_view batched) {
  std::vector<Record> records;
  for (std::string_view bytes; TakeFromBatch(batched, bytes);) {
    records.push_back(DecodeRecord(bytes).value());
  }
  return records;
}

// A compressor's output depends on its library's version, so the files are only read.
void ExpectBatch(const std::string& name, Compression compression,
                 const std::vector<Record>& records) {
  const BatchHeader header{90, 200, true, false};
  BatchCodec codec;
  std::string written;
  codec.Encode(header, Batched(records), compression, written);
  std::string batched;
  const Result<BatchHeader> read = codec.Decode(ReleaseBytes(name, written), batched);
  ASSERT_TRUE(read.ok()) << name;
  EXPECT_EQ(read.value(), header);
  EXPECT_TRUE(Decoded(batched) == records) << name;
  EXPECT_TRUE(batched == Batched(records)) << name;
}

TEST(ReleaseFormats, BatchesOfChangeRecords) {
  ExpectBatch("batch_lz4.bin", Compression::kLz4, Transaction(9000));
  ExpectBatch("batch_zstd.bin", Compression::kZstd, Transaction(300));
  ExpectBatch("batch_zstd_columns.bin", Compression::kZstd, Transaction(9000));
}

TEST(ReleaseFormats, TableWithoutAKey) {
  const std::vector<Record> records = {RelationRecord{7, "public", "log", {{"note", false}}},
                                       RowRecord{Operation::kInsert, 7, {}, {Value::Of("text")}}};
  EXPECT_TRUE(Decoded(ExpectReleaseBytes("records_without_key.bin", Batched(records))) == records);
}

TEST(ReleaseFormats, RowNoteInWal) {
  const RowNote note{7, 11, true, FullKnowledge()};
  std::string bytes;
  EncodeNote(note, bytes);
  ExpectReleaseFormat("row_note.bin", note, bytes, DecodeNote);
}

TEST(ReleaseFormats, DeadLetter) {
  const DeadLetterChange change{
      {7, "public", "t", {{"id", true}, {"note", false}}},
      {Operation::kUpdate, 7, FullKnowledge(), {Value::Of("1"), Value::Of("new")}}};
  const std::string bytes = EncodeDeadLetter(change.relation, change.row);
  ExpectReleaseFormat("dead_letter.bin", change, bytes, DecodeDeadLetter);
  EXPECT_FALSE(DecodeDeadLetter(bytes.substr(0, bytes.size() - 1)).ok());
}

TEST(ReleaseFormats, RowMetadata) {
  const auto version = [](uint64_t time) {
    Version made;
    made.stamp = At(time);
    made.dot = DotOf(made.stamp);
    made.image = {Value::Of("1"), Value::Null()};
    return made;
  };
  RowState state;
  state.newest = version(9);
  state.newest->birth = At(3);
  state.newest->before = Image{Value::Of("1"), Value::Of("old")};
  state.deleted = version(2);
  state.deleted->deleted = true;
  state.columns = {Value::Of("1"), Value::Of("new")};
  state.marks = {{At(6), DotOf(At(6))}, {At(7), DotOf(At(7))}};
  state.versions = {version(8)};
  state.seen.Raise(DotOf(At(8)));
  state.merging = {At(5), {"value"}, false};
  state.earlier = {At(4), {"earlier"}, true};
  ExpectReleaseFormat("row_metadata.bin", state, EncodeState(state), DecodeState);
}

TEST(ReleaseFormats, ColumnTimestamps) {
  const std::vector<Stamp> stamps = {At(6), At(9)};
  std::string bytes;
  EncodeMarks(stamps, At(9), bytes);
  std::vector<Stamp> read(stamps.size());
  ASSERT_TRUE(DecodeMarks(ExpectReleaseBytes("column_timestamps.bin", bytes), At(9), read));
  EXPECT_EQ(read, stamps);
}

TEST(ReleaseFormats, CountersAndChangesWithoutAKey) {
  const std::string tally = ExpectReleaseBytes(
      "tally.bin", crdt::Tally::Started(SiteId(2), crdt::Decimal::Parse("1.5").value()).Encode());
  EXPECT_EQ(crdt::Tally::Decode(tally).value().Encode(), tally);
  Knowledge counted = FullKnowledge();
  counted.tallies = {Value::Null(), Value::Of(tally)};
  const Image old = {Value::Of("old")};
  const std::vector<Record> records = {
      RowRecord{Operation::kUpdate, 7, counted, {Value::Of("1"), Value::Of("1.5")}},
      RelationRecord{8, "public", "log", {{"note", false}}},
      RowRecord{Operation::kUpdate, 8, {At(5), {}, {}, {}, old}, {Value::Of("new")}},
      RowRecord{Operation::kDelete, 8, {At(5), {}, {}, {}}, old},
      RowRecord{Operation::kInsert, 9, {}, {}}};
  EXPECT_TRUE(Decoded(ExpectReleaseBytes("records_with_tallies.bin", Batched(records))) == records);
}

}  // namespace
}  // namespace pgquorum::replication::release
