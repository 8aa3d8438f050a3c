// Rows of a view of the consensus worker, as its row provider wrote them.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::http {

using Row = std::vector<std::optional<std::string>>;
using Rows = std::vector<Row>;

// Empty for a NULL or missing cell.
inline std::string TextAt(const Row& row, std::size_t column) {
  return column < row.size() ? row[column].value_or("") : "";
}

// 0 for a NULL or missing cell.
inline int64_t NumberAt(const Row& row, std::size_t column) {
  const std::string text = TextAt(row, column);
  int64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

}  // namespace pgquorum::http

#include "base/pure.h"
