#include "cachefusion/index/posting_cursor.h"

#include <algorithm>

#include "cachefusion/index/index_scan.h"

#include "base/pure.h"

namespace pgquorum::fusion {

bool PostingCursor::Advance(uint64_t row) {
  while (next_ < rows_.size() && rows_[next_] < row) {
    ++next_;
  }
  if (next_ == rows_.size() && end_ != kNoMoreRows) {
    return false;
  }
  row_ = next_ < rows_.size() ? rows_[next_] : kNoMoreRows;
  return true;
}

Status PostingCursor::Load(uint64_t row) {
  while (!Advance(row)) {
    const uint64_t from = std::max(row, std::exchange(end_, kNoMoreRows));
    rows_.clear();
    next_ = 0;
    if (Status loaded = filter_ ? LoadRange(from) : LoadLeaf(from); !loaded.ok()) {
      return loaded;
    }
  }
  return Status::Ok();
}

Status PostingCursor::LoadLeaf(uint64_t from) {
  PageCopy copy;
  const char* page = copy.data();
  const KeyPosition start = KeyPosition::AtRow(key_, UnpackRow(from));
  if (Status copied = tree_->CopyLeaf(start, copy.data()); !copied.ok()) {
    return copied;
  }
  KeyOrder& order = tree_->order();
  const unsigned first = FirstNotBefore(order, page, start);
  unsigned end = EntryCount(page) + 1;
  if (LiesBeyond(order, page, KeyPosition::After(key_))) {
    end_ = PackRow(EntryOn(page, 0).at);
  } else {
    end = FirstNotBefore(order, page, KeyPosition::After(key_));
  }
  if (order.failed()) {
    return order.TakeError();
  }
  if (end < first || end_ <= from) {
    return tree_->Damage(HeaderOf(page).block, "its entries are out of order");
  }
  rows_.resize(end - first);
  ReadRows(page, first, rows_);
  return Status::Ok();
}

void PostingCursor::KeepLowest(std::size_t count) {
  std::stable_sort(rows_.begin(), rows_.end());  // a merge sort, which suits sorted runs
  rows_.erase(std::unique(rows_.begin(), rows_.end()), rows_.end());
  if (rows_.size() > count) {
    end_ = rows_[count];
    rows_.resize(count);
  }
}

Status PostingCursor::LoadRange(uint64_t from) {
  constexpr unsigned kEntriesPerFilterCall = 4096;
  IndexScan scan(*tree_);
  Status status = scan.SeekForward(KeyPosition::Before(key_));
  std::string key;
  Result<KeyMatch> match = KeyMatch::kNo;
  for (unsigned step = 0; status.ok(); ++step) {
    if (const Result<bool> found = scan.Next(); !found.ok() || !found.value()) {
      status = found.status();
      break;
    }
    const IndexEntry entry = scan.entry();
    if (step % kEntriesPerFilterCall == 0 || entry.key != key) {
      key = entry.key;
      match = filter_(key);
    }
    if (!match.ok() || match.value() == KeyMatch::kEnd) {
      status = match.status();
      break;
    }
    const uint64_t row = PackRow(entry.at);
    if (match.value() == KeyMatch::kNo || row >= end_) {
      status = scan.Skip(KeyPosition::After(key), true);
    } else if (row < from) {
      status = scan.Skip(KeyPosition::AtRow(key, UnpackRow(from)), true);
    } else {
      rows_.push_back(row);
    }
    if (rows_.size() == max_rows_) {
      KeepLowest(max_rows_ / 2);
    }
  }
  KeepLowest(max_rows_);
  return status;
}

}  // namespace pgquorum::fusion
