// Records by position: the newest in memory, the others in a temporary file of the transaction.
#pragma once

#include "extension/sharding/protocol.h"

extern "C" {
#include "storage/fd.h"
}

namespace pgquorum::sharding {

class RecordFile {
 public:
  // Its memory is of the current context. Clear() it before the transaction commits.
  RecordFile() { initStringInfo(&tail_); }

  // Returns the record's position.
  int64 Append(std::string_view record);
  // Appends the record to `out`, and returns the next position.
  int64 Read(int64 position, StringInfo out) const;
  int64 end() const { return written_ + tail_.len; }
  // Drops the records from this position on.
  void Truncate(int64 position) {
    written_ = Min(written_, position);
    tail_.len = static_cast<int>(position - written_);
  }
  void Clear();

 private:
  void ReadBytes(int64 position, void* into, int size) const;

  File file_ = 0;
  int64 written_ = 0;
  StringInfoData tail_ = {};
};

}  // namespace pgquorum::sharding
