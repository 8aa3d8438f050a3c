// Finds the XLOG_NOOP records of WAL segments, whose content pg_waldump does not show.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "backup/catalog.h"

namespace pgquorum::backup {

class NoopReader {
 public:
  // Where the record begins, and its main data.
  using Visitor = std::function<Status(Lsn, std::string_view)>;

  explicit NoopReader(Visitor visit) : visit_(std::move(visit)) {}

  // Segments in their order. A record that began before the first is skipped. XX001 for a wrong
  // checksum.
  Status Read(std::string_view segment, Lsn start);

 private:
  Status ReadPage(std::string_view page, Lsn start);
  Status Take(std::string_view bytes);

  Visitor visit_;
  Lsn begin_;           // of the present record; zero: it is skipped
  uint64_t left_ = 0;   // of its bytes
  std::string record_;  // those so far
};

}  // namespace pgquorum::backup

#include "base/pure.h"
