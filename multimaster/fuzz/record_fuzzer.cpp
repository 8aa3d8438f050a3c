// The decoder of change records against hostile bytes: no crash, no memory beyond the input; what
// is accepted is exactly what would be written again. The checksum is put right, so that it hides
// nothing behind it.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "multimaster/change/batch.h"
#include "multimaster/change/columns.h"
#include "multimaster/change/dead_letter.h"
#include "multimaster/change/large_record.h"
#include "multimaster/change/record.h"

#include "base/pure.h"

namespace {

// As columns, as the records of a batch, and as one of them.
void TryColumns(std::string_view input) {
  using namespace pgquorum::replication;
  std::string back;
  PGQUORUM_CHECK(!FromColumns(input, back) || back.size() < input.size());
  std::string one;
  AddToBatch(input, one);
  for (std::string_view records : {input, std::string_view(one)}) {
    std::string columns;
    for (const std::string& part : ToColumns(records)) {
      columns += part;
    }
    PGQUORUM_CHECK(columns.empty() || (FromColumns(columns, back) && back == records));
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, std::size_t size) {
  using namespace pgquorum;
  std::string_view input(reinterpret_cast<const char*>(data), size);
  TryColumns(input);
  (void)replication::DecodeDeadLetter(input);
  for (bool with_checksum : {false, true}) {
    ByteWriter bytes;
    bytes.Raw(input);
    if (with_checksum) {
      bytes.U32(Crc32c(input));
    }
    Result<replication::Record> record = replication::DecodeRecord(bytes.data());
    std::string buffer(bytes.data());
    Result<replication::Record> last = replication::DecodeLastRecord(buffer, buffer.size());
    PGQUORUM_CHECK(last.ok() == record.ok() && (!last.ok() || last.value() == record.value()));
    if (record.ok()) {
      std::string again;
      bool lone = bytes.data()[0] == replication::kLoneRecordVersion;
      (lone ? replication::EncodeRecord : replication::EncodeBatchedRecord)(record.value(), again);
      PGQUORUM_CHECK(again == bytes.data());
    }
  }
  return 0;
}
