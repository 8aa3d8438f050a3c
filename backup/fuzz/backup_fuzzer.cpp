// Every reader of backup/ against any bytes: no crash, and no location adds a line to
// pgBackRest's configuration.
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/program_output.h"
#include "backup/pgbackrest_output.h"
#include "backup/records.h"
#include "backup/recovery_plan.h"
#include "backup/text.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::backup;
  const std::string input(bytes, bytes + size);
  for (const char* prefix : {"", "/", "s3://b", "s3://b/p?endpoint="}) {
    const auto options = ParseLocation(prefix + input);
    if (const auto text = options.ok() ? FormatConfig(options.value()) : options.status();
        text.ok()) {
      PGQUORUM_CHECK(std::ranges::count(text.value(), '\n') == std::ssize(options.value()) + 2);
    }
  }
  for (const char* prefix : {"", "lsn:", "xid:", "name:"}) {
    static_cast<void>(ParseTarget(prefix + input));
  }
  for (const uint8_t info : std::array<uint8_t, 4>{0x10, 0x70, 0x80, 0xC0}) {
    for (const auto manager : {WalRecord::Manager::kXlog, WalRecord::Manager::kTransaction}) {
      EventDecoder().Decode({Lsn(1), manager, info, 1, 0, input});
    }
  }
  static_cast<void>(CheckStanzaToAdopt(input));
  static_cast<void>(ParseInfo(input));
  static_cast<void>(ParseHistoryFile(Timeline(9), input));
  Catalog catalog;
  catalog.segment_size = uint64_t{16} << 20;
  AddWalListing("/" + input, catalog);
  AddBackupListing(input, catalog);
  catalog.TraceWal();
  std::string page = input;
  page.resize(8192);
  page.replace(8, 8, 8, '\0');
  RecordReader reader([](const WalRecord&) { return pgquorum::Status::Ok(); });
  static_cast<void>(reader.Read(page, Lsn()).ok() && reader.Read(page, Lsn()).ok());
  VerifyFindings(input);
  FilesWithBadPages(input);
  UnsealDescription(input);
  LastPercent(input);
  pgquorum::ErrorReason(input);
  Decode<WorkOrder>("\1" + input);
  Decode<WorkReport>("\1" + input);
  Decode<RepositoryChange>("\1" + input);
  Decode<Job>("\1" + input);
  return 0;
}
