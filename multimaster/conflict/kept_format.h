// What is kept beside a row, as bytes.
#pragma once

#include <optional>
#include <string>

#include "multimaster/conflict/kept.h"

namespace pgquorum::replication {

// Values that `row` has are not repeated; null: all are written.
std::string EncodeKept(const RowState& state, const TableRow* row);

// `row`: the one that was there when it was written down, null when it has gone. Nothing for bytes
// that EncodeKept does not write.
std::optional<RowState> DecodeKept(const Kept& kept, const TableRow* row);

}  // namespace pgquorum::replication

#include "base/pure.h"
