#include "cachefusion/table/freezer.h"

#include <algorithm>
#include <utility>

#include "cachefusion/page/overflow_page.h"
#include "cachefusion/table/segment_space.h"
#include "cachefusion/table/stamping.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint32_t kPagesAStep = 32;

}  // namespace

Status Freezer::Begin() {
  Result<std::vector<uint64_t>> all = storage_.segments().List();
  if (!all.ok()) {
    return all.status();
  }
  segments_ = std::move(all).value();
  std::erase_if(segments_, HoldsTransactions);
  return Status::Ok();
}

Result<uint32_t> Freezer::TableBlocks(uint64_t segment) {
  const Result<bool> going = storage_.IsBeingRemoved(segment);
  if (!going.ok() || going.value()) {
    return going.ok() ? Result<uint32_t>(0) : going.status();
  }
  Result<PageGuard> first = storage_.pages().Fetch({segment, 0}, LatchMode::kShared);
  if (!first.ok() || first.value().header().kind != PageKind::kSegmentHeader) {
    return first.ok() ? Result<uint32_t>(0) : first.status();
  }
  first.value().Release();
  return SegmentSpace(storage_, segment).Blocks();
}

Result<std::vector<TxWord>> Freezer::OldWordsOn(const PageGuard& guard) {
  std::vector<TxWord> words;
  if (guard.header().kind == PageKind::kOverflow) {
    words.emplace_back(OverflowOn(guard.page()).creator);
  }
  const SlotNumber slots = guard.header().kind == PageKind::kTable ? SlotCount(guard.page()) : 0;
  for (SlotNumber slot = 1; slot <= slots; ++slot) {
    const std::string_view bytes = VersionAt(guard.page(), slot);
    if (bytes.empty()) {
      continue;
    }
    const VersionHeader version = HeaderOfVersion(bytes);
    words.insert(words.end(), {CreatorOf(version), RemoverOf(version)});
    if (!RemoverOf(version).group()) {
      continue;
    }
    const Result<std::vector<uint64_t>> holders = transactions_.ReadGroup(RemoverOf(version));
    if (!holders.ok()) {
      return holders.status();
    }
    for (const uint64_t holder : holders.value()) {
      words.push_back(RowHolder::FromList(holder).word);
    }
  }
  std::erase_if(words, [this](TxWord word) { return !IsOld(word); });
  return words;
}

bool Freezer::IsOld(TxWord word) const {
  const auto limit = limits_.find(word.instance());
  return !word.stamped() && limit != limits_.end() && word.number() < limit->second;
}

Status Freezer::Freeze(PageId page) {
  Cache& pages = storage_.pages();
  pages.ReadAhead(page, forward_, &frames_);
  ++pages_read_;
  // Most pages need nothing, and stay with the instances that have them.
  Result<PageGuard> guard = pages.Fetch(page, LatchMode::kShared, &frames_);
  Result<std::vector<TxWord>> old = guard.ok() ? OldWordsOn(guard.value()) : guard.status();
  if (!old.ok() || old.value().empty()) {
    return old.status();
  }
  guard.value().Release();
  ++pages_stamped_;
  guard = pages.Fetch(page, LatchMode::kExclusive);
  const Status stamped = guard.ok() ? StampPage(pages, guard.value(), visibility_) : guard.status();
  old = stamped.ok() ? OldWordsOn(guard.value()) : stamped;
  if (!old.ok()) {
    return old.status();
  }
  // What is left is listed beside a holder that still runs.
  for (const TxWord word : old.value()) {
    uint64_t& limit = limits_.at(word.instance());
    limit = std::min(limit, word.number());
  }
  return Status::Ok();
}

Result<bool> Freezer::Step() {
  if (segments_.empty()) {
    const Status flushed = storage_.FlushRedo(storage_.redo().end());
    return flushed.ok() ? Result<bool>(false) : flushed;
  }
  const LatchHold hold(storage_.latches(), kRemovalLatch, LatchMode::kExclusive);
  const Result<uint32_t> blocks = TableBlocks(segments_.back());
  if (!blocks.ok()) {
    return blocks.status();
  }
  forward_.end = blocks.value();
  for (uint32_t i = 0; i < kPagesAStep && block_ < blocks.value(); ++i, ++block_) {
    if (Status frozen = Freeze({segments_.back(), block_}); !frozen.ok()) {
      return frozen;
    }
  }
  if (block_ >= blocks.value()) {
    segments_.pop_back();
    block_ = 0;
    forward_ = {};
  }
  return true;
}

Status Freezer::Truncate(const FreezeLimits& resolved) {
  for (const auto& [instance, limit] : limits_) {
    const auto bound = resolved.find(instance);
    const uint64_t end = bound == resolved.end() ? 0 : std::min(limit, bound->second);
    if (Status status =
            storage_.TruncateTransactions(instance, static_cast<uint32_t>(end / kEntriesPerPage));
        !status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::fusion
