// Shared memory between PostgreSQL's archiver process and the consensus worker. The archiver posts
// a request and waits; the worker answers it with one task. Either may restart in between.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "storage/proc.h"
}

#include "backup/archive/task.h"
#include "pgcommon/attach.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::shared {

inline constexpr char kArchiveModule[] = "pgquorum_archive";
// A rendezvous variable: the archive_library of the server's command line, if any.
inline constexpr char kCommandLineArchiveLibrary[] = "pgquorum command line archive_library";

// What the archive worker offers in place of a file: whatever comes next.
inline constexpr char kAnyFile[] = "*";

struct ArchiveTask {
  uint64_t request;  // that it answers
  archive::TaskKind kind;
  Name file;
  Name source;  // kFetch: the member, and how to connect to it
  Text<2048> conninfo;
  Text<MAXPGPATH> repository_config;  // pgBackRest's; empty: there is no backup repository
  Text<MAXPGPATH> second_config;      // empty: there is no second one
  Name stanza;
};

struct ArchiveRequest {
  uint64_t id;  // rises with each request
  int32_t procno;
  Name offered;  // empty: the archiver has ended
  // The task before this request; kWait if there was none.
  archive::TaskKind finished;
  Name file;
  archive::Outcome outcome;
  Reason error;
};

struct ArchiveMailbox {
  SeqLocked<ArchiveRequest> request;
  SeqLocked<ArchiveTask> task;
};

// Whoever comes first creates it. Raises if shared memory is short.
inline ArchiveMailbox* AttachArchiveMailbox() {
  return shmem::AttachOrCreate<ArchiveMailbox>("pgquorum archive", sizeof(ArchiveMailbox),
                                               [](ArchiveMailbox&) {});
}

}  // namespace pgquorum::shared
