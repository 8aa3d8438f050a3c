// A batch's records with the values of each column next to each other. They are more alike than
// those of a row, and a compressor that gets them part by part fits its codes to each. FORMAT.md
// has the bytes.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::replication {

// The parts that `records` consist of, by columns; some are empty. None: a record is malformed.
std::vector<std::string> ToColumns(std::string_view records);

// `columns`: all parts, one behind the other. Replaces what is in `records`, with less than that.
// False: they are malformed.
bool FromColumns(std::string_view columns, std::string& records);

}  // namespace pgquorum::replication

#include "base/pure.h"
