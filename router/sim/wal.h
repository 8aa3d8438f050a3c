// A model of the WAL along the line of primaries. A record's end is its place in the log, from 1.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "router/outcome_search.h"

namespace pgquorum::router::sim {

struct StoredRow {
  std::string number;
  std::string tenant;
};

class Wal {
 public:
  uint32_t NewXid() { return ++last_xid_; }
  // Both return the record's end.
  uint64_t AppendNoop(uint32_t xid, std::string data);
  uint64_t AppendCommit(uint32_t xid, std::vector<StoredRow> rows);
  // The quorum has the WAL up to here, and the rows of its commits become visible.
  void Confirm(uint64_t lsn);
  // The next primary has the WAL up to here. Below confirmed(), commits are lost.
  void Fork(uint64_t lsn);
  void Recycle() { recycled_ = confirmed_; }
  bool Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) const;

  WalPosition end() const { return {history_.timeline, records_.size()}; }
  uint64_t confirmed() const { return confirmed_; }
  const PrimaryHistory& history() const { return history_; }
  // All that a client could ever have seen, also those that a failover has lost since.
  const std::vector<StoredRow>& rows() const { return rows_; }

 private:
  struct Record {
    uint32_t xid = 0;
    std::string noop;
    std::vector<StoredRow> rows;  // of a commit
  };

  std::vector<Record> records_;
  std::vector<StoredRow> rows_;
  PrimaryHistory history_{.timeline = 1};
  uint64_t confirmed_ = 0;
  uint64_t recycled_ = 0;
  uint32_t last_xid_ = 0;
};

}  // namespace pgquorum::router::sim
