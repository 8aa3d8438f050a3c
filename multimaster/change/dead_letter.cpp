#include "multimaster/change/dead_letter.h"

#include <utility>
#include <variant>

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

template <typename Expected>
Result<Expected> DecodeAs(std::string_view bytes) {
  Result<Record> record = DecodeRecord(bytes);
  if (!record.ok()) {
    return record.status();
  }
  if (!std::holds_alternative<Expected>(record.value())) {
    return Status::Error("XX001", "a dead letter holds a record of the wrong kind");
  }
  return std::get<Expected>(std::move(record).value());
}

}  // namespace

std::string EncodeDeadLetter(const RelationRecord& relation, const RowRecord& row) {
  std::string record;
  ByteWriter out;
  EncodeRecord(relation, record);
  out.Bytes(record);
  EncodeRecord(row, record);
  out.Bytes(record);
  return std::move(out).Take();
}

Result<DeadLetterChange> DecodeDeadLetter(std::string_view bytes) {
  ByteReader in(bytes);
  Result<RelationRecord> relation = DecodeAs<RelationRecord>(in.Bytes(bytes.size()));
  Result<RowRecord> row = DecodeAs<RowRecord>(in.Bytes(bytes.size()));
  if (!relation.ok() || !row.ok()) {
    return relation.ok() ? row.status() : relation.status();
  }
  return DeadLetterChange{std::move(relation).value(), std::move(row).value()};
}

}  // namespace pgquorum::replication
