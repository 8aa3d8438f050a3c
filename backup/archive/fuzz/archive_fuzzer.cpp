// The readers of file names and of the progress record against any bytes: no crash, and what they
// accept is written back as it was.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "backup/archive/progress.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::archive;
  constexpr uint64_t kSegmentSize = uint64_t{16} << 20;
  const std::string input(bytes, bytes + size);
  if (const std::optional<Progress> progress = DecodeProgress("\1" + input)) {
    PGQUORUM_CHECK(("\1" + input).starts_with(Encode(*progress)));
  }
  std::string name = input.substr(0, 24);
  for (char& c : name) {
    c = c >= 0 && c < 16 ? "0123456789ABCDEF"[static_cast<unsigned char>(c)] : c;
  }
  ParseWalFile(name + input, kSegmentSize);
  if (const WalFile file = ParseWalFile(name, kSegmentSize); file.kind == WalFile::Kind::kSegment) {
    PGQUORUM_CHECK(SegmentFileName({{}, file.timeline, Lsn()}, file.start, kSegmentSize) == name);
  }
  return 0;
}
