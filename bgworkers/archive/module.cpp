// The archive module of a member. It decides nothing: for each file that PostgreSQL offers, it
// carries out the consensus worker's tasks until that releases the file (backup/archive/policy.h).
// Where PostgreSQL runs no archiver, a background worker runs the same loop for the backup
// repository alone.
#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "postmaster/pgarch.h"
#include "storage/fd.h"
}

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <string>

#include "bgworkers/archive/archiver_process.h"
#include "bgworkers/archive/repository_push.h"
#include "bgworkers/archive/segment_file.h"
#include "bgworkers/archive/user_archiver.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_archive.h"
#include "pgcommon/compat_module.h"

namespace pgquorum::archiver {
namespace {

using archive::Outcome;
using archive::TaskKind;

constexpr char kEmptyFileDirectory[] = XLOGDIR "/pgquorum.empty";

shared::ArchiveMailbox* g_mailbox = nullptr;
// The next request. While a task runs it says that the task failed, in case the process ends.
shared::ArchiveRequest g_request = {};

void PostRequest() {
  ++g_request.id;
  g_mailbox->request.Publish(g_request);
  g_request.finished = TaskKind::kWait;
  WakeWorker();
}

shared::ArchiveTask AskForTask() {
  PostRequest();
  shared::ArchiveTask task = {};
  while (!g_mailbox->task.Read(task) || task.request != g_request.id) {
    Wait();
  }
  return task;
}

Outcome Failed(const std::string& error) {
  ereport(LOG, (errmsg("pgquorum: %s", error.c_str())));
  g_request.error.Set(error);
  return Outcome::kFailed;
}

// PostgreSQL keeps the status and statistics of the file that it has offered.
Outcome Push(const shared::ArchiveTask& task, const std::string& path, bool offered) {
  const char* file = task.file.data;
  const bool has_repository = !task.repository_config.view().empty();
  if (const Status pushed = has_repository ? PushToRepository(task, path) : Status::Ok();
      !pushed.ok()) {
    pgstat_report_archiver(file, true);
    return Failed(std::string("could not archive ") + file + ": " + pushed.message());
  }
  if (MyBgworkerEntry != nullptr) {
    pgstat_report_archiver(file, false);
    return Outcome::kDone;
  }
  FollowUserLibrary();
  const bool has_archiver = UserArchiverIsConfigured();
  if (!has_archiver && !has_repository) {
    return Failed("archive_mode is enabled, but archive_command or the library is not configured");
  }
  // Some tools archive only what is marked as ready.
  const bool marks = !offered && !path.starts_with(kEmptyFileDirectory);
  if (marks) {
    XLogArchiveCleanup(file);
    XLogArchiveNotify(file);
  }
  g_request.error.Set(std::string("archiving ") + file + " fails; see the server log");
  const bool archived = !has_archiver || CallUserArchiver(file, path.c_str());
  if (!archived || !offered) {
    pgstat_report_archiver(file, !archived);
  }
  if (archived && marks) {
    XLogArchiveForceDone(file);
  }
  return archived ? Outcome::kDone : Outcome::kFailed;
}

// pg_wal has an empty file for a skipped id, unless this node has seen an abandoned timeline of it.
Outcome PushEmpty(const shared::ArchiveTask& task, bool offered) {
  const char* file = task.file.data;
  std::string path = std::string(XLOGDIR "/") + file;
  struct stat status = {};
  if (stat(path.c_str(), &status) == 0 && status.st_size == 0) {
    return Push(task, path, offered);
  }
  path = std::string(kEmptyFileDirectory) + "/" + file;
  MakePGDirectory(kEmptyFileDirectory);
  const int fd = BasicOpenFile(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC);
  if (fd < 0) {
    return Failed("could not create file \"" + path + "\": " + strerror(errno));
  }
  close(fd);
  const Outcome outcome = Push(task, path, offered);
  unlink(path.c_str());
  rmdir(kEmptyFileDirectory);
  return outcome;
}

Outcome Fetch(const shared::ArchiveTask& task) {
  const std::string what = std::string(task.file.view()) + " from node " + task.source.data;
  g_request.error.Set("could not fetch " + what);
  if (const Status fetched = FetchSegment(task.file.data, task.conninfo.data); !fetched.ok()) {
    return Failed("could not fetch " + what + ": " + fetched.message());
  }
  ereport(LOG, (errmsg("pgquorum: fetched %s for the WAL archive", what.c_str())));
  return Outcome::kDone;
}

Outcome Run(const shared::ArchiveTask& task) {
  const char* file = task.file.data;
  const bool offered = task.file.view() == g_request.offered.view();
  if (task.kind == TaskKind::kFetch) {
    return Fetch(task);
  }
  if (task.kind == TaskKind::kPushEmpty) {
    return PushEmpty(task, offered);
  }
  const std::string path = std::string(XLOGDIR "/") + file;
  if (IsXLogFileName(file) && !HoldsSegment(path.c_str(), file)) {
    ereport(LOG, (errmsg("pgquorum: this node lacks segment %s for the WAL archive", file)));
    return Outcome::kMissing;
  }
  return Push(task, path, offered);
}

// Never fails: the policy paces the retries, and a failure may concern another file.
bool ArchiveFile(const char* file, const char* /*path*/) noexcept {
  PG_exception_stack = nullptr;  // an error ends the process; it must not jump over C++ frames
  g_request.offered.Set(file);
  for (shared::ArchiveTask task = AskForTask(); task.kind != TaskKind::kRelease;
       task = AskForTask()) {
    g_request.finished = task.kind;
    g_request.file = task.file;
    g_request.outcome = Outcome::kFailed;
    g_request.error.Set("the archiver was restarted");
    g_request.outcome = Run(task);
  }
  return true;
}

void AttachMailbox() {
  g_mailbox = shared::AttachArchiveMailbox();
  shared::ArchiveRequest last = {};
  g_request.id = g_mailbox->request.Read(last) ? last.id : 0;
  g_request.procno = compat::MyProcNumber();
}

void StartModule() {
  if (compat::FindSetting("archive_library")->source != PGC_S_OVERRIDE) {
    ereport(FATAL, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("archive library \"%s\" works only on a cluster member",
                           shared::kArchiveModule),
                    errhint("Remove archive_library from the configuration.")));
  }
  AttachMailbox();
  LoadUserArchiver();
}

void ShutDown() {
  g_request.offered.Set("");
  if (g_request.finished != TaskKind::kWait) {
    PostRequest();
  }
  ShutDownUserArchiver();
}

}  // namespace
}  // namespace pgquorum::archiver

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_ARCHIVE_MODULE(pgquorum::archiver::StartModule, pgquorum::archiver::ArchiveFile,
                        pgquorum::archiver::ShutDown)

PGQUORUM_EXPORT void pgquorum_archive_main(Datum consensus_pid);
void pgquorum_archive_main(Datum consensus_pid) {
  using namespace pgquorum;
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  BackgroundWorkerUnblockSignals();
  archiver::EndWithWorker(DatumGetInt32(consensus_pid));
  archiver::Wait();
  archiver::AttachMailbox();
  archiver::ArchiveFile(shared::kAnyFile, nullptr);
}
