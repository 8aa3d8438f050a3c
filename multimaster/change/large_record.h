// Decoding a row without a second copy of its largest value.
#pragma once

#include <cstddef>
#include <string>

#include "base/status.h"
#include "multimaster/change/record.h"

namespace pgquorum::replication {

// As DecodeRecord(), for the record that takes the last `size` bytes of `buffer`. If that is a row,
// its largest value may take over the buffer's memory, which leaves the buffer empty.
Result<Record> DecodeLastRecord(std::string& buffer, std::size_t size);

}  // namespace pgquorum::replication

#include "base/pure.h"
