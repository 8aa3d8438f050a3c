#include "bgworkers/consensus/hba_change.h"

#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>

#include "base/bytes.h"
#include "base/storage/files.h"
#include "base/storage/replace_file.h"
#include "bgworkers/consensus/postgres/postgres_auth_files.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/postgres/postgres_helper.h"
#include "cluster/identity/member_rules.h"
#include "pgcommon/boundary.h"
#include "pgcommon/shmem.h"
#include "pgcommon/worker.h"
#include "raftlog/runtime/threads.h"
#include "router/control.h"

namespace pgquorum::consensus {
namespace {

HelperProcess g_hba_parser;  // outlives a change that is given up

Status StartHbaParser(uint32_t check_id) {
  BackgroundWorker worker =
      pg::Helper("pgquorum_worker", "pgquorum_hba_check_main", "pgquorum hba check");
  worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
  worker.bgw_start_time = BgWorkerStart_PostmasterStart;
  worker.bgw_main_arg = UInt32GetDatum(check_id);
  return g_hba_parser.Start(worker);
}

// A symbolic link stays one.
std::string RealHbaFile() {
  std::error_code error;
  const std::filesystem::path real = std::filesystem::canonical(HbaFile(), error);
  return error ? HbaFile() : real.string();
}

// Beside the file, which shows that its directory can be written.
std::string StagedHbaFile() {
  return RealHbaFile() + ".pgquorum-check";
}

std::string HbaVerdictFile() {
  return std::string(shmem::Attach()->boot.state_directory.view()) + "/hba_verdict";
}

// Keeps the permissions and, if this account may, the group. Calls nothing of PostgreSQL.
Status ReplaceHbaFile(const std::string& path, const std::string& text) {
  struct stat old = {};
  const bool existed = stat(path.c_str(), &old) == 0;
  Status replaced =
      ReplaceFile(path, text, {existed ? old.st_mode & 0777U : 0600U, kOwnTemporarySuffix});
  if (replaced.ok() && existed) {
    [[maybe_unused]] const int failed = chown(path.c_str(), static_cast<uid_t>(-1), old.st_gid);
  }
  return replaced;
}

// In the parser's process.
Status WriteHbaVerdict(uint32_t check_id) {
  const std::string staged = StagedHbaFile();
  const HbaFault fault = FindHbaFault(staged).value_or(HbaFault());
  unlink(staged.c_str());
  ByteWriter out;
  out.U32(check_id);
  out.U64(fault.line);
  out.Bytes(fault.included_file);
  out.Bytes(fault.message);
  return ReplaceFile(HbaVerdictFile(), out.data(), {.durable = false});
}

}  // namespace

std::optional<Status> HbaChange::Check() {
  if (checked_) {
    return checked_;
  }
  if (g_hba_parser.Runs()) {
    if (check_id_ == 0) {
      g_hba_parser.Terminate();  // that of a change which was given up
    }
    return std::nullopt;
  }
  if (check_id_ != 0) {
    const Status parsed = ReadVerdict();
    checked_ = parsed.ok() ? rules_verdict_ : parsed;
  } else if (const Status begun = BeginCheck(); !begun.ok()) {
    checked_ = begun;
  }
  if (checked_) {
    unlink(StagedHbaFile().c_str());
  }
  return checked_;
}

Status HbaChange::BeginCheck() {
  const std::string real = RealHbaFile();
  if (access(real.c_str(), W_OK) != 0 && errno != ENOENT) {
    return Status::Error("42501", "the server's account may not write " + real)
        .WithHint("Change the owner or the permissions of that file.");
  }
  const std::string staged = StagedHbaFile();
  if (Status written = ReplaceFile(staged, file_.text, {.durable = false}); !written.ok()) {
    return written;
  }
  rules_verdict_ = JudgeRules(staged);
  check_id_ = static_cast<uint32_t>(shmem::BootTimeNs()) | 1U;
  return StartHbaParser(check_id_);
}

Status HbaChange::JudgeRules(const std::string& staged) const {
  const auto rules = ReadAuthRules(staged, HbaFile());
  const auto ident = rules.ok() ? ReadAuthRules(IdentFile(), IdentFile()) : rules.status();
  if (!ident.ok()) {
    return ident.status();
  }
  const Status members = hba::CheckMembersAdmitted(
      file_, rules.value(), identity::MemberHbaLines(router::kRouterUser), ident.value());
  return members.ok() && session_
             ? hba::CheckSessionAdmitted(file_, rules.value(), ident.value(), *session_)
             : members;
}

Status HbaChange::ReadVerdict() const {
  const Result<std::string> bytes = identity::ReadFile(HbaVerdictFile());
  unlink(HbaVerdictFile().c_str());
  ByteReader in(bytes.ok() ? std::string_view(bytes.value()) : std::string_view());
  const uint32_t check_id = in.U32();
  const uint64_t line = in.U64();
  const std::string included_file(in.Bytes(in.remaining()));
  const std::string message(in.Bytes(in.remaining()));
  if (!in.Finished() || check_id != check_id_) {
    return Status::Error("58000", "the check ended without a result")
        .WithHint("The node's server log says why.");
  }
  return message.empty()
             ? Status::Ok()
             : Status::Error("F0000", line == 0
                                          ? message
                                          : file_.Place(line, included_file) + ": " + message);
}

bool HbaChange::Installing() {
  if (writing_.valid() && writing_.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
    installed_ = writing_.get();
  }
  return writing_.valid();
}

std::optional<Status> HbaChange::Install() {
  if (!checked_ || !checked_->ok()) {
    return Status::Error("55000", "the file has not passed its check");
  }
  if (!Installing() && !installed_) {
    ereport(LOG, (errmsg("pgquorum: replacing pg_hba.conf for system.set_hba()")));
    // The thread asks for the reload too: it must follow even if nobody polls again.
    std::packaged_task<Status()> write(
        [path = RealHbaFile(), text = file_.text, postmaster = PostmasterPid] {
          Status replaced = ReplaceHbaFile(path, text);
          return !replaced.ok() || kill(postmaster, SIGHUP) == 0
                     ? replaced
                     : Status::Error("58000", "the file is written, but could not be reloaded");
        });
    writing_ = write.get_future();
    std::thread thread = raft::StartThread("hba", std::move(write));
    thread.detach();  // lint: allow(thread_detach) it may hang, and owns all that it uses
  }
  return installed_;
}

}  // namespace pgquorum::consensus

PGQUORUM_EXPORT void pgquorum_hba_check_main(Datum check_id);
void pgquorum_hba_check_main(Datum check_id) {
  BackgroundWorkerUnblockSignals();
  pgquorum::pg::Boundary(
      [&] { return pgquorum::consensus::WriteHbaVerdict(DatumGetUInt32(check_id)); });
}
