#include "router/sim/wal.h"

#include <algorithm>
#include <utility>

namespace pgquorum::router::sim {

uint64_t Wal::AppendNoop(uint32_t xid, std::string data) {
  records_.push_back({xid, std::move(data), {}});
  return records_.size();
}

uint64_t Wal::AppendCommit(uint32_t xid, std::vector<StoredRow> rows) {
  records_.push_back({xid, "", std::move(rows)});
  return records_.size();
}

void Wal::Confirm(uint64_t lsn) {
  for (; confirmed_ < lsn; ++confirmed_) {
    const std::vector<StoredRow>& committed = records_.at(confirmed_).rows;
    rows_.insert(rows_.end(), committed.begin(), committed.end());
  }
}

void Wal::Fork(uint64_t lsn) {
  history_.forks[history_.timeline++] = lsn;
  if (lsn < confirmed_) {
    history_.lossless_since = history_.timeline;
  }
  Confirm(lsn);
  confirmed_ = lsn;
  recycled_ = std::min(recycled_, lsn);
  records_.resize(lsn);
  // As in PostgreSQL, the ids of transactions that left no record are used again.
  last_xid_ = 0;
  for (const Record& record : records_) {
    last_xid_ = std::max(last_xid_, record.xid);
  }
}

bool Wal::Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) const {
  if (start_lsn < recycled_ || end_lsn > records_.size()) {
    return false;
  }
  for (uint64_t lsn = start_lsn; lsn < end_lsn; ++lsn) {
    const Record& record = records_[lsn];
    if (record.rows.empty()) {
      scan.OnNoop(record.xid, record.noop);
    } else {
      scan.OnCommit(record.xid, lsn + 1);
    }
  }
  return true;
}

}  // namespace pgquorum::router::sim
