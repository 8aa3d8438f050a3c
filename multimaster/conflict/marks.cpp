#include "multimaster/conflict/marks.h"

#include <algorithm>

#include "multimaster/conflict/pending.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// In the place of the long form's version, which stays below.
constexpr char kMarksForm = 64;

}  // namespace

bool AllowsMarksForm(const RowShape& shape) {
  return shape.column_level && !shape.by_causality && shape.merging_columns == 0;
}

bool IsMarksForm(std::string_view kept) {
  return kept.size() % kStampSize == 1 && kept[0] == kMarksForm;
}

void EncodeMarks(std::span<const Stamp> marks, const Stamp& row, std::string& out) {
  out.assign(1 + marks.size() * kStampSize, kMarksForm);
  for (std::size_t i = 0; i < marks.size(); ++i) {
    EncodeStamp(marks[i] == row ? PendingStamp(Origin()) : marks[i], &out[1 + i * kStampSize]);
  }
}

bool DecodeMarks(std::string_view kept, const Stamp& row, std::span<Stamp> marks) {
  if (!kept.empty() && !IsMarksForm(kept)) {
    return false;
  }
  // Also for columns that the table has got since; and none is newer than a forgotten row.
  std::ranges::fill(marks, kept.empty() && row ? row : kBeforeAll);
  for (std::size_t i = 0; row && i < std::min(marks.size(), kept.size() / kStampSize); ++i) {
    marks[i] = DecodeStamp(kept.substr(1 + i * kStampSize));
    Resolve(marks[i], row);
  }
  return true;
}

}  // namespace pgquorum::replication
