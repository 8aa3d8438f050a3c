#include "bgworkers/archive/segment_file.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "libpq-fe.h"
#include "storage/fd.h"
}

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <string>

#include "bgworkers/archive/archiver_process.h"
#include "base/storage/files.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

// The archiver has no error handler: what PostgreSQL raises ends the process, and skips no frame.
namespace pgquorum::archiver {
namespace {

using Connection = std::unique_ptr<PGconn, decltype(&PQfinish)>;
using QueryResult = std::unique_ptr<PGresult, decltype(&PQclear)>;

constexpr char kFetchedPath[] = XLOGDIR "/pgquorum.fetched";
constexpr int kChunkBytes = 1 << 20;  // the smallest segment size
constexpr uint64_t kChunkTimeoutNs = 30'000'000'000;

// What a connection asks for outranks the defaults of its database and role.
constexpr char kSession[] =
    " dbname=postgres options='-c role=none -c statement_timeout=0 "
    "-c pgquorum_link.internal=on -c idle_session_timeout=0 "
    "-c default_transaction_isolation=read\\\\ committed -c local_preload_libraries='";

Status SourceFailed(PGconn* connection) {
  const std::string message = PQerrorMessage(connection);
  return Status::Error(sqlstate::kIoError, message.substr(0, message.find('\n')));
}

Status WriteFailed() {
  return Status::Error(sqlstate::kIoError, std::string("could not write file \"") + kFetchedPath +
                                               "\": " + identity::ErrnoText(errno));
}

// The result of the query that was sent.
Status Receive(PGconn* connection, QueryResult& result) {
  const uint64_t deadline = shmem::BootTimeNs() + kChunkTimeoutNs;
  while (true) {
    while (PQisBusy(connection) != 0) {
      if (shmem::BootTimeNs() >= deadline) {
        return Status::Error(sqlstate::kIoError, "it does not answer");
      }
      Wait(PQsocket(connection));
      if (PQconsumeInput(connection) == 0) {
        return SourceFailed(connection);
      }
    }
    PGresult* next = PQgetResult(connection);
    if (next == nullptr) {
      return PQresultStatus(result.get()) == PGRES_TUPLES_OK ? Status::Ok()
                                                             : SourceFailed(connection);
    }
    result.reset(next);
  }
}

Status CopyChunk(PGconn* connection, const std::string& path, int offset, int fd) {
  const std::string from = std::to_string(offset);
  const std::string length = std::to_string(kChunkBytes);
  const std::array values = {path.c_str(), from.c_str(), length.c_str()};
  constexpr char kQuery[] = "SELECT pg_catalog.pg_read_binary_file($1, $2, $3, false)";
  if (PQsendQueryParams(connection, kQuery, static_cast<int>(values.size()), nullptr, values.data(),
                        nullptr, nullptr, 1) == 0) {
    return SourceFailed(connection);
  }
  QueryResult result(nullptr, PQclear);
  if (Status received = Receive(connection, result); !received.ok()) {
    return received;
  }
  if (PQgetlength(result.get(), 0, 0) != kChunkBytes) {
    return Status::Error(sqlstate::kIoError, "its file is too short");
  }
  errno = ENOSPC;  // a short write sets none
  return write(fd, PQgetvalue(result.get(), 0, 0), kChunkBytes) == kChunkBytes ? Status::Ok()
                                                                               : WriteFailed();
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
  const Connection connection(PQconnectdb((std::string(conninfo) + kSession).c_str()), PQfinish);
  if (PQstatus(connection.get()) != CONNECTION_OK) {
    return SourceFailed(connection.get());
  }
  const int fd = BasicOpenFile(kFetchedPath, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC);
  if (fd < 0) {
    return WriteFailed();
  }
  const std::string path = std::string(XLOGDIR "/") + name;
  Status status;
  for (int offset = 0; status.ok() && offset < wal_segment_size; offset += kChunkBytes) {
    status = CopyChunk(connection.get(), path, offset, fd);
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

}  // namespace pgquorum::archiver
