// Reads the records of WAL segments that concern a recovery's target. pg_waldump does not show all
// of their content, and the name of a prepared transaction can imitate a line of its output.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "backup/catalog.h"

namespace pgquorum::backup {

struct WalRecord {
  enum class Manager : uint8_t { kXlog = 0, kTransaction = 1, kDatabase = 4 };

  Lsn lsn;  // where it begins
  Manager manager = Manager::kXlog;
  uint8_t info = 0;  // the manager's half of xl_info
  uint32_t xid = 0;
  uint16_t wal_version = 0;  // XLOG_PAGE_MAGIC
  std::string_view data;     // its main data; empty if it names blocks

  bool is_noop() const { return manager == Manager::kXlog && info == 0x20; }
};

class RecordReader {
 public:
  using Visitor = std::function<Status(const WalRecord&)>;

  explicit RecordReader(Visitor visit) : visit_(std::move(visit)) {}

  // Segments in their order. A record that began before the first is skipped. XX001 for a wrong
  // checksum, and for a segment that ends early without a switch to the next.
  Status Read(std::string_view segment, Lsn start);
  // Where the record begins that goes on in the next segment; zero if there is none, or it is
  // skipped.
  Lsn unfinished() const { return left_ > 0 ? begin_ : Lsn(); }

 private:
  Status ReadPage(std::string_view page, Lsn start);
  Status Take(std::string_view bytes);

  Visitor visit_;
  Lsn begin_;           // of the present record; zero: it is skipped
  uint64_t left_ = 0;   // of its bytes
  std::string record_;  // those so far
  uint16_t wal_version_ = 0;
  bool may_end_ = true;  // the last record is a switch, or is not known
};

}  // namespace pgquorum::backup

#include "base/pure.h"
