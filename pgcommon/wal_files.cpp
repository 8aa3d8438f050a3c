#include "pgcommon/wal_files.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
}

#include <fcntl.h>
#include <unistd.h>

namespace pgquorum::pg {

WalFiles::~WalFiles() {
  Close();
  if (reader_ != nullptr) {
    XLogReaderFree(reader_);
  }
}

XLogReaderState* WalFiles::reader() {
  if (reader_ == nullptr) {
    XLogReaderRoutine routine{};
    routine.page_read = ReadPage;
    reader_ = XLogReaderAllocate(wal_segment_size, nullptr, &routine, this);
  }
  if (reader_ == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
  }
  return reader_;
}

void WalFiles::Close() {
  if (fd_ >= 0) {
    close(fd_);
  }
  fd_ = -1;
}

void WalFiles::Open(XLogSegNo segment) {
  Close();
  segment_ = segment;
  for (std::size_t i = timelines_.size(); i-- > 0 && fd_ < 0;) {
    const XLogRecPtr begin = i > 0 ? timelines_[i - 1].end.value() : 0;
    if (segment >= begin / static_cast<uint64_t>(wal_segment_size)) {
      char path[MAXPGPATH];
      XLogFilePath(path, timelines_[i].timeline.value(), segment, wal_segment_size);
      fd_ = open(path, O_RDONLY | O_CLOEXEC);
      failed_ = failed_ || (fd_ < 0 && errno != ENOENT);
    }
  }
}

int WalFiles::ReadPage(XLogReaderState* reader, XLogRecPtr page, int, XLogRecPtr, char* buffer) {
  WalFiles& files = *static_cast<WalFiles*>(reader->private_data);
  const auto size = static_cast<uint64_t>(wal_segment_size);
  if (files.fd_ < 0 || files.segment_ != page / size) {
    files.Open(page / size);
  }
  const bool read = files.fd_ >= 0 && pread(files.fd_, buffer, XLOG_BLCKSZ,
                                            static_cast<off_t>(page % size)) == XLOG_BLCKSZ;
  files.failed_ = files.failed_ || (files.fd_ >= 0 && !read);
  return read ? XLOG_BLCKSZ : -1;
}

}  // namespace pgquorum::pg
