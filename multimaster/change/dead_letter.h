// The change of a dead letter, as stored: both records, so that it can be applied as if it had
// arrived again.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "multimaster/change/record.h"

namespace pgquorum::replication {

struct DeadLetterChange {
  RelationRecord relation;
  RowRecord row;

  bool operator==(const DeadLetterChange&) const = default;
};

std::string EncodeDeadLetter(const RelationRecord& relation, const RowRecord& row);
Result<DeadLetterChange> DecodeDeadLetter(std::string_view bytes);

}  // namespace pgquorum::replication

#include "base/pure.h"
