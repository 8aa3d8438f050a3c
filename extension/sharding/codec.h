// Values between a coordinator and its groups, in the types' binary formats. A group needs none of
// the user's types: it stores a domain as its base type, an enum as oid, and any other as bytea.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// InvalidOid for a type that has no binary format.
Oid StorageType(Oid type);

// Verified text in the database's encoding; empty for null.
char* GetText(StringInfo in);

class ValueCodec {
 public:
  explicit ValueCodec(Oid type);

  void Write(StringInfo out, Datum value, bool is_null);
  Datum Read(StringInfo in, bool* is_null);

 private:
  enum class Kind { kWord, kDoubleWord, kText, kXml, kOther };

  Kind kind_ = Kind::kOther;
  Oid type_;
  Oid io_parameter_ = InvalidOid;
  MemoryContext context_ = CurrentMemoryContext;
  FmgrInfo send_ = {};
  FmgrInfo receive_ = {};
};

class RowCodec {
 public:
  RowCodec() = default;
  // Of all columns that are not dropped.
  explicit RowCodec(TupleDesc columns);
  RowCodec(TupleDesc columns, const List* numbers);

  void Write(StringInfo out, TupleTableSlot* slot);
  // Other columns become null. Values are allocated in the current memory context.
  void Read(StringInfo in, TupleTableSlot* slot);
  // The bytes must be exactly one row.
  void Read(std::string_view row, TupleTableSlot* slot);
  // Like PutBytes().
  void WriteSized(StringInfo out, TupleTableSlot* slot);

 private:
  struct Column {
    int index;
    ValueCodec codec;
  };
  Column* columns_ = nullptr;
  int count_ = 0;
};

// The numbers of the columns that are not dropped.
List* LiveColumns(TupleDesc columns);

}  // namespace pgquorum::sharding
