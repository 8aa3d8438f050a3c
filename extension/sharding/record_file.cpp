#include "extension/sharding/record_file.h"

extern "C" {
#include "commands/tablespace.h"
#include "utils/wait_event.h"
}

namespace pgquorum::sharding {

int64 RecordFile::Append(std::string_view record) {
  if (tail_.len > 4 * kBatchBytes) {
    if (file_ == 0) {
      PrepareTempTablespaces();
      ForTransaction([this] { file_ = OpenTemporaryFile(false); });
    }
    if (FileWrite(file_, tail_.data, tail_.len, written_, WAIT_EVENT_BUFFILE_WRITE) != tail_.len) {
      ereport(ERROR,
              (errcode_for_file_access(), errmsg("could not write to a temporary file: %m")));
    }
    written_ += tail_.len;
    resetStringInfo(&tail_);
  }
  const int64 position = end();
  PutBytes(&tail_, record);
  return position;
}

void RecordFile::ReadBytes(int64 position, void* into, int size) const {
  if (size < 0 || position + size > end()) {
    elog(ERROR, "no record at this position");
  } else if (position >= written_) {
    memcpy(into, tail_.data + (position - written_), static_cast<Size>(size));
  } else if (FileRead(file_, static_cast<char*>(into), size, position, WAIT_EVENT_BUFFILE_READ) !=
             size) {
    ereport(ERROR, (errcode_for_file_access(), errmsg("could not read from a temporary file: %m")));
  }
}

int64 RecordFile::Read(int64 position, StringInfo out) const {
  uint32 header = 0;
  ReadBytes(position, &header, sizeof header);
  position += int64{sizeof header};
  const int size = static_cast<int>(pg_ntoh32(header));
  enlargeStringInfo(out, size);
  ReadBytes(position, out->data + out->len, size);
  out->len += size;
  return position + size;
}

void RecordFile::Clear() {
  if (file_ != 0) {
    FileClose(std::exchange(file_, 0));
  }
  written_ = 0;
  resetStringInfo(&tail_);
}

}  // namespace pgquorum::sharding
