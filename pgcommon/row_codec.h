// Rows of text values, as backends and the consensus worker exchange them: the rows of a view, and
// the arguments of a call (one row of name and value for each). Never stored or sent to a peer.
//
// A row is a sequence of cells, each a CellKind and for kText its bytes, closed by kEndOfRow.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace pgquorum::shared {

enum class CellKind : uint8_t { kEndOfRow = 0, kNull = 1, kText = 2 };

struct Cell {
  bool null = true;
  std::string_view text;
};

// Add a row's cells from left to right, then call EndRow().
class RowWriter {
 public:
  void Null() { out_.U8(static_cast<uint8_t>(CellKind::kNull)); }
  // In the input syntax of the column's SQL type; for timestamptz use Time().
  void Text(std::string_view value) {
    out_.U8(static_cast<uint8_t>(CellKind::kText));
    out_.Bytes(value);
  }
  void TextOrNull(std::string_view value) {
    if (value.empty()) {
      Null();
    } else {
      Text(value);
    }
  }
  void Bool(bool value) { Text(value ? "t" : "f"); }
  void Number(std::integral auto value) { Text(std::to_string(value)); }
  void NumberOrNull(std::integral auto value) {
    if (value == 0) {
      Null();
    } else {
      Number(value);
    }
  }
  // Microseconds since 1970, for a timestamptz column; NULL for 0.
  void Time(int64_t unix_us) { NumberOrNull(unix_us); }
  void EndRow() { out_.U8(static_cast<uint8_t>(CellKind::kEndOfRow)); }

  const std::string& bytes() const { return out_.data(); }

 private:
  ByteWriter out_;
};

// Owns no memory, so PostgreSQL may raise an error while one is alive.
class RowReader {
 public:
  explicit RowReader(std::string_view bytes) : in_(bytes) {}

  bool AtEnd() const { return in_.remaining() == 0; }

  // Reads the next cell of the row. Returns false at the end of the row.
  bool Next(Cell& cell) {
    const auto kind = static_cast<CellKind>(in_.U8());
    cell.null = kind != CellKind::kText;
    cell.text = cell.null ? std::string_view() : in_.Bytes(in_.remaining());
    return kind != CellKind::kEndOfRow;
  }

 private:
  ByteReader in_;
};

}  // namespace pgquorum::shared

#include "base/pure.h"
