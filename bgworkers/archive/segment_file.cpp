#include "bgworkers/archive/segment_file.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"
#include "utils/memutils.h"
}

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <string>

#include "bgworkers/archive/archiver_process.h"
#include "base/storage/files.h"
#include "pgcommon/remote/connection.h"
#include "sqlstates.h"

// The archiver has no error handler: what PostgreSQL raises ends the process, and skips no frame.
namespace pgquorum::archiver {
namespace {

constexpr char kFetchedPath[] = XLOGDIR "/pgquorum.fetched";
constexpr int kChunkBytes = 1 << 20;  // the smallest segment size
constexpr long kChunkTimeoutMs = 30'000;

Status SourceFailed(const std::string& message) {
  return Status::Error(sqlstate::kIoError, message.substr(0, message.find('\n')));
}

Status WriteFailed() {
  return Status::Error(sqlstate::kIoError, std::string("could not write file \"") + kFetchedPath +
                                               "\": " + identity::ErrnoText(errno));
}

Status CopyChunk(remote::Connection& source, const std::string& path, int offset, int fd) {
  const std::string from = std::to_string(offset);
  const std::string length = std::to_string(kChunkBytes);
  const std::array values = {path.c_str(), from.c_str(), length.c_str()};
  constexpr char kQuery[] = "SELECT pg_catalog.pg_read_binary_file($1, $2, $3, false)";
  source.Send(kQuery, values, true);
  if (!source.Finish(kChunkTimeoutMs)) {
    return SourceFailed(remote::ErrorMessage(source.result()));
  }
  if (PQgetlength(source.result(), 0, 0) != kChunkBytes) {
    return Status::Error(sqlstate::kIoError, "its file is too short");
  }
  errno = ENOSPC;  // a short write sets none
  return write(fd, PQgetvalue(source.result(), 0, 0), kChunkBytes) == kChunkBytes ? Status::Ok()
                                                                                  : WriteFailed();
}

Status CopySegment(remote::Connection& source, const char* name) {
  const int fd = BasicOpenFile(kFetchedPath, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC);
  if (fd < 0) {
    return WriteFailed();
  }
  const std::string path = std::string(XLOGDIR "/") + name;
  Status status;
  for (int offset = 0; status.ok() && offset < wal_segment_size; offset += kChunkBytes) {
    status = CopyChunk(source, path, offset, fd);
  }
  close(fd);
  if (status.ok() && !HoldsSegment(kFetchedPath, name)) {
    status = Status::Error(sqlstate::kIoError, "its file holds other WAL");
  }
  if (status.ok() && durable_rename(kFetchedPath, path.c_str(), LOG) != 0) {
    status = WriteFailed();
  }
  if (!status.ok()) {
    unlink(kFetchedPath);
  }
  return status;
}

}  // namespace

bool HoldsSegment(const char* path, const char* name) {
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    return errno != ENOENT;
  }
  XLogPageHeaderData header = {};
  const ssize_t length = read(fd, &header, sizeof(header));
  close(fd);
  TimeLineID timeline = 0;
  XLogSegNo segment = 0;
  XLogFromFileName(name, &timeline, &segment, wal_segment_size);
  return length < 0 || header.xlp_pageaddr == segment * static_cast<uint64>(wal_segment_size);
}

Status FetchSegment(const char* name, const char* conninfo) {
  // NOLINTNEXTLINE(bugprone-implicit-widening-of-multiplication-result): PostgreSQL's macro
  MemoryContext memory =
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum fetch", ALLOCSET_SMALL_SIZES);
  MemoryContext before = MemoryContextSwitchTo(memory);
  remote::Connection source;
  StringInfo failures = makeStringInfo();
  const remote::Login login = {.conninfo = psprintf("%s dbname=postgres", conninfo),
                               .handle_interrupts = HandleInterrupts};
  Status status =
      source.TryOpen(login, failures) ? CopySegment(source, name) : SourceFailed(failures->data);
  source.Close();
  MemoryContextSwitchTo(before);
  MemoryContextDelete(memory);
  return status;
}

}  // namespace pgquorum::archiver
