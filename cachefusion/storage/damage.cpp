#include "cachefusion/storage/damage.h"

#include <utility>

#include "base/storage/errors.h"
#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

Status PageError(PageId page, const char* fault) {
  return Status::Error(kErrDamaged, "page " + std::to_string(page.block) + " of fusion segment " +
                                        FileOf(page) + " " + fault)
      .WithHint(HoldsTransactions(page.segment) ? kRestoreHint : kRelationHint);
}

}  // namespace

std::string FileOf(PageId page) {
  return SegmentFileName(page.segment, page.block / kSegmentPartBlocks);
}

Status DamagedFile(std::string_view name, std::string_view fault) {
  return Status::Error(kErrDamaged, "file \"" + std::string(name) + "\" of the fusion storage " +
                                        std::string(fault))
      .WithHint(kRestoreHint);
}

Status DamagedPage(PageId page) {
  return PageError(page, "does not verify");
}

Status LostPage(PageId page) {
  return PageError(page, "is lost").WithDetail("The file is missing, cut short or overwritten.");
}

Status UnrecoverablePage(Status damage) {
  return std::move(damage).WithHint(kRestoreHint);
}

}  // namespace pgquorum::fusion
