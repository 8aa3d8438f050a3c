// The reader of backup files against any bytes after a valid header: no crash, and nothing opens.
#include <cstddef>
#include <cstdint>
#include <sstream>

#include "base/check.h"
#include "cli/backup/sealed_file.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  std::stringstream file;
  PGQUORUM_CHECK(pgquorum::cli::SealedWriter(file).Begin("").ok());
  file << std::string(bytes, bytes + size);
  pgquorum::cli::SealedReader reader(file);
  PGQUORUM_CHECK(reader.Begin("").ok() && !reader.Read().ok());
  return 0;
}
