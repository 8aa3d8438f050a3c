#include "cachefusion/table/table_check.h"

#include <utility>

#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {

void TableCheck::Tell(const std::string& fault) {
  if (faults_.size() < kMostFaults) {
    faults_.push_back(fault);
  }
}

Result<bool> TableCheck::Read(uint32_t block, std::string& page) {
  Result<PageGuard> guard = table_.space().Fetch(block, LatchMode::kShared);
  if (guard.ok()) {
    page.assign(guard.value().page(), kPageBytes);
    return true;
  }
  if (guard.status().sqlstate() != kErrDamaged) {
    return guard.status();
  }
  damaged_ = true;
  // Every page is read once for itself, and may be read for a large value as well.
  if (block == block_ && !second_pass_) {
    Tell(guard.status().message());
  }
  return false;
}

Status TableCheck::WalkChain(const ChainLink& link, RowAddress row, bool must) {
  uint64_t bytes = 0;
  uint64_t total = 0;
  uint32_t block = link.head;
  const char* wrong = nullptr;
  std::string page;
  // No page is met twice, so a circle comes to an end.
  for (uint32_t steps = 0; block != 0 && wrong == nullptr && steps < blocks_; ++steps) {
    Result<bool> read = block < blocks_ ? Read(block, page) : Result<bool>(false);
    if (!read.ok()) {
      return read.status();
    }
    if (!read.value() || !IsOfChain(page.data(), link.head, link.serial)) {
      wrong = "a page is not there";
      break;
    }
    OverflowHeader header = OverflowOn(page.data());
    reached_[block] = true;
    total = block == link.head ? header.total : total;
    bytes += header.length;
    wrong = header.total != total ? "its pages do not agree" : nullptr;
    block = header.next;
  }
  if (wrong == nullptr && (bytes != total || block != 0)) {
    wrong = "its length is wrong";
  }
  if (must && wrong != nullptr) {
    Tell("large value " + std::to_string(link.head) + " of row (" +
         std::to_string(SegmentSpace::ShownOf(row.block())) + "," + std::to_string(row.slot) +
         "): " + wrong);
  }
  return Status::Ok();
}

Status TableCheck::CheckRows(const char* page, Visibility& visibility, Scn horizon) {
  const RootMap roots = RootsOf(page);
  for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
    std::string_view version = VersionAt(page, slot);
    if (version.empty()) {
      continue;
    }
    std::vector<ChainLink> chains = ChainsOf(version);
    if (chains.empty() && roots[slot] != 0) {
      continue;
    }
    Result<bool> dead = visibility.IsDead(HeaderOfVersion(version), horizon);
    if (!dead.ok()) {
      return dead.status();
    }
    if (roots[slot] == 0 && !dead.value()) {
      Tell("page " + std::to_string(block_) + ": no index can lead to a heap-only version");
    }
    for (const ChainLink& chain : chains) {
      ++chains_;
      Status walked = WalkChain(chain, RowAddress::Of(block_, slot), !dead.value());
      if (!walked.ok()) {
        return walked;
      }
    }
  }
  return Status::Ok();
}

Status TableCheck::CheckOverflow(const char* page, Visibility& visibility) {
  std::string_view fault = FindOverflowFault(page);
  if (!fault.empty()) {
    Tell("page " + std::to_string(block_) + ": " + std::string(fault));
    return Status::Ok();
  }
  // The row, or the page in front of this one, may be what could not be read.
  if (reached_[block_] || damaged_) {
    return Status::Ok();
  }
  VersionHeader made{};
  made.creator = OverflowOn(page).creator;
  TxWord other;
  Result<VersionState> state = visibility.StateOf(made, other);
  if (!state.ok()) {
    return state.status();
  }
  if (state.value() == VersionState::kLive) {
    Tell("page " + std::to_string(block_) + ": part of a large value of no row");
  }
  return Status::Ok();
}

Status TableCheck::Begin() {
  begun_ = true;
  std::string header;
  Result<bool> read = Read(0, header);
  if (!read.ok() || !read.value()) {
    return read.status();
  }
  Result<uint32_t> blocks = table_.space().Blocks();
  blocks_ = blocks.ok() ? blocks.value() : 0;
  reached_.resize(blocks_);
  return blocks.status();
}

Result<bool> TableCheck::Step(Visibility& visibility, Scn horizon) {
  if (!begun_) {
    Status begun = Begin();
    if (!begun.ok()) {
      return begun;
    }
    block_ = 1;
  }
  if (block_ >= blocks_) {
    if (second_pass_ || blocks_ == 0) {
      return false;
    }
    second_pass_ = true;
    block_ = 1;
  }
  std::string page;
  Result<bool> read = Read(block_, page);
  if (!read.ok()) {
    return read;
  }
  if (!read.value() || !SegmentSpace::HoldsRows(block_)) {
    ++block_;
    return true;
  }
  Status status = Status::Ok();
  PageKind kind = HeaderOf(page.data()).kind;
  if (kind == PageKind::kTable && !second_pass_) {
    std::string_view fault = FindTablePageFault(page.data());
    fault = fault.empty() ? FindHotChainFault(page.data()) : fault;
    if (fault.empty()) {
      status = CheckRows(page.data(), visibility, horizon);
    } else {
      Tell("page " + std::to_string(block_) + ": " + std::string(fault));
    }
  } else if (kind == PageKind::kOverflow && second_pass_) {
    status = CheckOverflow(page.data(), visibility);
  } else if (kind != PageKind::kTable && kind != PageKind::kOverflow) {
    Tell("page " + std::to_string(block_) + " is of a kind that tables do not have");
  }
  if (status.ok() && second_pass_ && faults_.empty()) {
    const Result<bool> agrees = table_.all_visible().Verify(block_, visibility);
    status = agrees.status();
    if (agrees.ok() && !agrees.value()) {
      Tell("page " + std::to_string(block_) + ": the all-visible map is wrong");
    }
  }
  ++block_;
  return status.ok() ? Result<bool>(true) : status;
}

}  // namespace pgquorum::fusion
