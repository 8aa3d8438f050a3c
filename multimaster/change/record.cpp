#include "multimaster/change/record.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/little_endian.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

enum class Kind : uint8_t {
  kBegin = 1,
  kRelation = 2,
  kInsert = 3,
  kUpdate = 4,
  kDelete = 5,
  kCommit = 6,
};

constexpr std::size_t kChecksumSize = 4;

void PutStamp(ByteWriter& out, const Stamp& stamp) {
  char bytes[kStampSize];
  EncodeStamp(stamp, bytes);
  out.Raw({bytes, kStampSize});
}

enum class Pending : bool { kRefused, kAllowed };

// `nobodys`: kBeforeAll may stand here.
Stamp GetStamp(ByteReader& in, Pending pending = Pending::kRefused, bool nobodys = false) {
  char bytes[kStampSize];  // as they are: see EncodeStamp
  StoreLittleEndian(bytes, in.U64());
  StoreLittleEndian(bytes + sizeof(uint64_t), in.U32());
  Stamp stamp = DecodeStamp({bytes, kStampSize});
  bool is_time = stamp.hlc <= kHlcMax || (pending == Pending::kAllowed && IsPending(stamp));
  if (!(stamp && stamp.origin && is_time) && !(nobodys && stamp == kBeforeAll)) {
    in.Fail();
  }
  return stamp;
}

// In batches, a short value's first byte says its length too.
enum class Lengths : bool { kWide, kShort };
constexpr uint8_t kEmptyValue = 3;
constexpr std::size_t kLongestShort = UINT8_MAX - kEmptyValue;

void PutValue(ByteWriter& out, const Value& value, Lengths lengths) {
  if (value.kind != Value::Kind::kData) {
    out.U8(static_cast<uint8_t>(value.kind));
  } else if (lengths == Lengths::kShort && value.data.size() <= kLongestShort) {
    out.U8(static_cast<uint8_t>(kEmptyValue + value.data.size()));
    out.Raw(value.data);
  } else {
    out.U8(static_cast<uint8_t>(value.kind));
    out.Bytes(value.data);
  }
}

void GetValue(ByteReader& in, Value& value, Lengths lengths) {
  uint8_t first = in.U8();
  bool is_short = first >= kEmptyValue;
  value.kind = is_short ? Value::Kind::kData : static_cast<Value::Kind>(first);
  if (value.kind == Value::Kind::kData) {
    value.data = is_short ? in.Raw(first - kEmptyValue) : in.Bytes(kMaxValue);
    if (is_short != (lengths == Lengths::kShort && value.data.size() <= kLongestShort)) {
      in.Fail();
    }
  }
}

void PutImage(ByteWriter& out, const Image& image, Lengths lengths) {
  out.U32(static_cast<uint32_t>(image.size()));
  for (const Value& value : image) {
    PutValue(out, value, lengths);
  }
}

// Never empty.
Image GetImage(ByteReader& in, Lengths lengths) {
  Image image(in.Count(kMaxColumns, 1));
  for (Value& value : image) {
    GetValue(in, value, lengths);
  }
  return image;
}

// One that is left out when it is empty. Only a row's own can be, in a table without columns.
Image GetOptionalImage(ByteReader& in, Lengths lengths) {
  Image image = GetImage(in, lengths);
  if (image.empty()) {
    in.Fail();
  }
  return image;
}

enum : uint8_t {
  kHasBase = 1,
  kHasLife = 2,
  kHasSeen = 4,
  kHasMarks = 8,
  kHasBefore = 16,
  kHasBirth = 32,
  kHasTallies = 64,
};

void PutKnowledge(ByteWriter& out, const Knowledge& known, Lengths lengths) {
  out.U8(static_cast<uint8_t>(
      (known.base ? kHasBase : 0) | (known.life ? kHasLife : 0) |
      (known.seen.empty() ? 0 : kHasSeen) | (known.marks.empty() ? 0 : kHasMarks) |
      (known.before.empty() ? 0 : kHasBefore) | (known.birth ? kHasBirth : 0) |
      (known.tallies.empty() ? 0 : kHasTallies)));
  if (known.base) {
    PutStamp(out, *known.base);
  }
  if (known.life) {
    PutStamp(out, known.life);
  }
  if (!known.seen.empty()) {
    known.seen.Encode(out);
  }
  if (!known.marks.empty()) {
    out.U32(static_cast<uint32_t>(known.marks.size()));
    for (const Stamp& mark : known.marks) {
      PutStamp(out, mark);
    }
  }
  if (!known.before.empty()) {
    PutImage(out, known.before, lengths);
  }
  if (known.birth) {
    PutStamp(out, known.birth);
  }
  if (!known.tallies.empty()) {
    PutImage(out, known.tallies, lengths);
  }
}

Knowledge GetKnowledge(ByteReader& in, Pending pending, Lengths lengths) {
  Knowledge known;
  uint8_t has = in.U8();
  if (has > (kHasBase | kHasLife | kHasSeen | kHasMarks | kHasBefore | kHasBirth | kHasTallies)) {
    in.Fail();
  }
  if ((has & kHasBase) != 0) {
    known.base = GetStamp(in, pending);
  }
  if ((has & kHasLife) != 0) {
    known.life = GetStamp(in, pending);
  }
  if ((has & kHasSeen) != 0) {
    known.seen = VersionVector::Decode(in);
    if (known.seen.empty()) {
      in.Fail();
    }
  }
  if ((has & kHasMarks) != 0) {
    known.marks.resize(in.Count(kMaxColumns, kStampSize));
    for (Stamp& mark : known.marks) {
      mark = GetStamp(in, pending, /*nobodys=*/true);
    }
    if (known.marks.empty()) {
      in.Fail();
    }
  }
  if ((has & kHasBefore) != 0) {
    known.before = GetOptionalImage(in, lengths);
  }
  if ((has & kHasBirth) != 0) {
    known.birth = GetStamp(in, pending);
  }
  if ((has & kHasTallies) != 0) {
    known.tallies = GetOptionalImage(in, lengths);
  }
  return known;
}

void Put(ByteWriter& out, const BeginRecord& begin, Lengths) {
  out.U8(static_cast<uint8_t>(Kind::kBegin));
  PutStamp(out, begin.stamp);
  out.U64(begin.commit_lsn);
}

void Put(ByteWriter& out, const RelationRecord& relation, Lengths) {
  out.U8(static_cast<uint8_t>(Kind::kRelation));
  out.U32(relation.id);
  out.Bytes(relation.schema);
  out.Bytes(relation.name);
  out.U32(static_cast<uint32_t>(relation.columns.size()));
  for (const RelationRecord::Column& column : relation.columns) {
    out.Bytes(column.name);
    out.Bool(column.key);
  }
}

void Put(ByteWriter& out, const RowRecord& row, Lengths lengths) {
  out.U8(static_cast<uint8_t>(static_cast<uint8_t>(Kind::kInsert) +
                              static_cast<uint8_t>(row.operation)));
  out.U32(row.relation);
  PutKnowledge(out, row.known, lengths);
  PutImage(out, row.image, lengths);
}

void Put(ByteWriter& out, const CommitRecord& commit, Lengths) {
  out.U8(static_cast<uint8_t>(Kind::kCommit));
  out.U64(commit.end_lsn);
  out.U32(commit.rows);
}

BeginRecord GetBegin(ByteReader& in) {
  BeginRecord begin;
  begin.stamp = GetStamp(in);
  begin.commit_lsn = in.U64();
  if (begin.commit_lsn == 0) {
    in.Fail();
  }
  return begin;
}

RelationRecord GetRelation(ByteReader& in) {
  RelationRecord relation;
  relation.id = in.U32();
  relation.schema = in.Bytes(kMaxName);
  relation.name = in.Bytes(kMaxName);
  std::size_t count = in.Count(kMaxColumns, 5);
  relation.columns.reserve(count);
  for (std::size_t i = 0; i < count && in.ok(); ++i) {
    RelationRecord::Column& column = relation.columns.emplace_back();
    column.name = in.Bytes(kMaxName);
    column.key = in.Bool();
  }
  if (relation.schema.empty() || relation.name.empty()) {
    in.Fail();
  }
  return relation;
}

RowRecord GetRow(ByteReader& in, Operation operation, Lengths lengths) {
  RowRecord row;
  row.operation = operation;
  row.relation = in.U32();
  row.known = GetKnowledge(in, Pending::kRefused, lengths);
  row.image = GetImage(in, lengths);
  return row;
}

CommitRecord GetCommit(ByteReader& in) {
  CommitRecord commit;
  commit.end_lsn = in.U64();
  commit.rows = in.U32();
  if (commit.end_lsn == 0) {
    in.Fail();
  }
  return commit;
}

Record GetBody(ByteReader& in, Lengths lengths) {
  uint8_t kind = in.U8();
  switch (static_cast<Kind>(kind)) {
    case Kind::kBegin:
      return GetBegin(in);
    case Kind::kRelation:
      return GetRelation(in);
    case Kind::kInsert:
      return GetRow(in, Operation::kInsert, lengths);
    case Kind::kUpdate:
      return GetRow(in, Operation::kUpdate, lengths);
    case Kind::kDelete:
      return GetRow(in, Operation::kDelete, lengths);
    case Kind::kCommit:
      return GetCommit(in);
  }
  in.Fail();
  return Record();
}

Status MalformedRecord(std::string detail) {
  return Status::Error(kErrMalformedChange, "malformed change record")
      .WithDetail(std::move(detail));
}

}  // namespace

void EncodeNote(const RowNote& note, std::string& out) {
  ByteWriter writer(std::move(out));
  writer.U8(kLoneRecordVersion);
  writer.U32(note.relation);
  writer.U64(note.key);
  writer.Bool(note.insert);
  PutKnowledge(writer, note.known, Lengths::kWide);
  out = std::move(writer).Take();
}

Result<RowNote> DecodeNote(std::string_view bytes) {
  ByteReader in(bytes);
  RowNote note;
  if (in.U8() != kLoneRecordVersion) {
    return MalformedRecord("It is a note of another version.");
  }
  note.relation = in.U32();
  note.key = in.U64();
  note.insert = in.Bool();
  note.known = GetKnowledge(in, Pending::kAllowed, Lengths::kWide);
  return in.Finished() ? Result<RowNote>(std::move(note))
                       : MalformedRecord("It is a damaged note.");
}

void Resolve(Knowledge& known, const Stamp& transaction) {
  if (known.base) {
    Resolve(*known.base, transaction);
  }
  Resolve(known.life, transaction);
  Resolve(known.birth, transaction);
  Resolve(known.seen, transaction);
  for (Stamp& mark : known.marks) {
    Resolve(mark, transaction);
  }
}

void EncodeRecord(const Record& record, std::string& out) {
  ByteWriter writer(std::move(out));
  writer.U8(kLoneRecordVersion);
  std::visit([&](const auto& body) { Put(writer, body, Lengths::kWide); }, record);
  writer.U32(Crc32c(writer.data()));
  out = std::move(writer).Take();
}

void EncodeBatchedRecord(const Record& record, std::string& out) {
  ByteWriter writer(std::move(out));
  writer.U8(kRecordVersion);
  std::visit([&](const auto& body) { Put(writer, body, Lengths::kShort); }, record);
  out = std::move(writer).Take();
}

std::optional<RowLayout> LayoutOf(std::string_view record) {
  ByteReader in(record);
  bool batched = in.U8() == kRecordVersion;
  auto kind = static_cast<Kind>(in.U8());
  if (!batched || kind < Kind::kInsert || kind > Kind::kDelete) {
    return std::nullopt;
  }
  uint32_t relation = in.U32();
  GetKnowledge(in, Pending::kRefused, Lengths::kShort);
  std::size_t values = in.Count(kMaxColumns, 1);
  RowLayout layout{relation, record.size() - in.remaining(), values};
  return in.ok() ? std::optional(layout) : std::nullopt;
}

std::string_view TakeValue(std::string_view& values) {
  ByteReader in(values);
  uint8_t first = in.U8();
  if (first >= kEmptyValue) {
    in.Raw(first - kEmptyValue);
  } else if (first == static_cast<uint8_t>(Value::Kind::kData)) {
    in.Bytes(kMaxValue);
  }
  std::string_view value = values.substr(0, in.ok() ? values.size() - in.remaining() : 0);
  values.remove_prefix(value.size());
  return value;
}

Result<Record> DecodeRecord(std::string_view bytes) {
  if (bytes.size() < kChecksumSize + 2) {
    return MalformedRecord("It is shorter than any record.");
  }
  const bool lone = bytes[0] == kLoneRecordVersion;
  std::string_view body = bytes.substr(0, bytes.size() - (lone ? kChecksumSize : 0));
  if (lone && ByteReader(bytes.substr(body.size())).U32() != Crc32c(body)) {
    return MalformedRecord("Its checksum does not match.");
  }
  ByteReader in(body);
  uint8_t version = in.U8();
  if (!lone && version != kRecordVersion) {
    return MalformedRecord("It has version " + std::to_string(version) +
                           ", this site reads version " + std::to_string(kRecordVersion) + ".");
  }
  Record record = GetBody(in, lone ? Lengths::kWide : Lengths::kShort);
  if (!in.Finished()) {
    return MalformedRecord("A field is out of bounds.");
  }
  return record;
}

}  // namespace pgquorum::replication
