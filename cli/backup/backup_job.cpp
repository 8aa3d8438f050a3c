// The job that takes a backup, waits for its WAL and expires what is no longer needed.
#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstring>
#include <fstream>
#include <map>

#include "cli/common/await.h"
#include "cli/backup/outside_configuration.h"
#include "cli/backup/work.h"
#include "cli/common/console.h"
#include "cli/setup/node_config.h"
#include "cli/common/sql.h"
#include "backup/fusion_session.h"
#include "backup/pgbackrest_output.h"

namespace pgquorum::cli {
namespace {

using backup::BackupSet;
using backup::Catalog;

// pgBackRest has no limit of its own: its processes are stopped while they are ahead.
class Pacer {
 public:
  explicit Pacer(uint64_t bytes_per_second) : rate_(static_cast<double>(bytes_per_second)) {}

  void Watch(pid_t leader) { leader_ = leader; }

  void Tick() {
    const SteadyTime now = std::chrono::steady_clock::now();
    const double seconds = std::chrono::duration<double>(now - std::exchange(last_, now)).count();
    // Idle time earns no burst.
    debt_ = std::max(debt_ + static_cast<double>(NewlyRead()) - rate_ * seconds, 0.0);
    if (debt_ > 0) {
      kill(-leader_, SIGSTOP);
      Pause(std::chrono::milliseconds(static_cast<int64_t>(std::min(debt_ / rate_, 600.0) * 1000)));
      kill(-leader_, SIGCONT);
    }
  }

 private:
  // The files are read by the leader's children.
  uint64_t NewlyRead() {
    const std::string id = std::to_string(leader_);
    std::ifstream children("/proc/" + id + "/task/" + id + "/children");
    uint64_t bytes = 0;
    for (std::string child; children >> child;) {
      std::string label;
      if (uint64_t read = 0; std::ifstream("/proc/" + child + "/io") >> label >> read) {
        bytes += read - std::min(read, std::exchange(seen_[child], read));
      }
    }
    return bytes;
  }

  double rate_;
  pid_t leader_ = 0;
  SteadyTime last_ = std::chrono::steady_clock::now();
  double debt_ = 0;
  std::map<std::string, uint64_t> seen_;
};

// The first job may begin before the transaction of system.configure_backup() has committed.
Status AwaitPrivileges(const std::string& conninfo) {
  Result<Connection> connection = Connection::Open(conninfo);
  Status status = connection.status();
  AwaitUntil(After(std::chrono::seconds(60)), std::chrono::milliseconds(100), [&] {
    const Result<Rows> rows =
        connection.ok()
            ? connection.value().Query(
                  "SELECT WHERE pg_catalog.pg_has_role('pg_read_all_settings', 'USAGE') AND "
                  "pg_catalog.has_function_privilege('pg_catalog.pg_backup_stop(boolean)', "
                  "'EXECUTE')")
            : connection.status();
    status = !rows.ok() || !rows.value().values.empty()
                 ? rows.status()
                 : WrongState(std::string(kReplicatorRole) + " may not take backups")
                       .WithHint("Call system.configure_backup() again, and commit.");
    return status.ok() || !rows.ok();
  });
  return status;
}

// Defaults of the database must not end the session that holds the backup open.
std::string BackupConninfo(const backup::WorkOrder& order) {
  return order.conninfo + " dbname=" + kServiceDatabase +
         OwnLoginOptions(order.fusion ? std::string("-c ") + backup::kFusionSessionSetting + "=on"
                                      : "");
}

// pgBackRest's options for both ends differ only in their prefix.
Status AddLinkOptions(const Work& work, const std::string& prefix, Command& command) {
  const backup::PrimaryLink& link = work.order.link;
  command.argv.push_back(prefix + "port=" + std::to_string(link.port));
  Status status;
  for (const auto& [name, pem] :
       {std::pair("key-file", link.own_key), std::pair("cert-file", link.own_certificate),
        std::pair("ca-file", link.peer_certificate)}) {
    const fs::path file = work.repository.scratch() / name;
    status = status.ok() ? WriteFile(file, pem) : status;
    command.argv.push_back(prefix + name + "=" + file.string());
  }
  return status;
}

Status AddStandbyOptions(const Work& work, Command& command) {
  const backup::PrimaryLink& link = work.order.link;
  command.argv.insert(
      command.argv.end(),
      {"--backup-standby", "--pg2-host-type=tls", "--pg2-host=" + link.host,
       "--pg2-path=" + link.data_directory, "--pg2-port=" + std::to_string(link.postgres_port),
       std::string("--annotation=") + backup::kStandbyNote + "=y"});
  return AddLinkOptions(work, "--pg2-host-", command);
}

Status CopyFiles(const Work& work, const Catalog& catalog) {
  const backup::WorkOrder& order = work.order;
  const char* type = order.job.kind == backup::JobKind::kFull           ? "full"
                     : order.job.kind == backup::JobKind::kDifferential ? "diff"
                                                                        : "incr";
  const std::string conninfo = BackupConninfo(order);
  Status status = AwaitPrivileges(conninfo);
  if (status.ok() && order.link.port == 0) {  // else ServeStandby() has done it
    status = StageOutsideConfiguration(conninfo, order.data_directory);
  }
  // It is missing if the archive is older than the repository.
  const fs::path history =
      fs::path(order.data_directory) / "pg_wal" / archive::HistoryFileName(order.timeline);
  status = status.ok() && Exists(history) ? work.repository.Push(history) : status;
  if (!status.ok()) {
    return status;
  }
  Command command = work.repository.Prepare(
      {"backup", std::string("--type=") + type, "--pg1-path=" + order.data_directory,
       "--process-max=" + std::to_string(order.workers),
       std::string("--annotation=") + backup::kJobNote + "=" + order.job.Token(),
       std::string("--annotation=") + backup::kSegmentSizeNote + "=" +
           std::to_string(order.segment_size)});
  for (const auto& [name, value] : ConninfoEnvironment(conninfo)) {
    command.environment.emplace_back(name, value);
    if (name == "PGPORT") {
      command.argv.push_back("--pg1-port=" + value);
    }
  }
  if (status = order.link.port != 0 ? AddStandbyOptions(work, command) : status; !status.ok()) {
    return status;
  }
  // A standby's backup pairs the primary's time of a file with content that may be older. So
  // checksums decide what is reused from it, also by a full backup that resumes it.
  // The staged copy of a fusion storage is always new.
  if (catalog.chain_has_standby_backup || order.fusion ||
      order.job.kind == backup::JobKind::kFull) {
    command.argv.emplace_back("--delta");
  }
  if (order.fusion) {  // the staging is one long statement
    command.argv.insert(command.argv.end(),
                        {"--db-timeout=600000", "--protocol-timeout=604800",
                         std::string("--annotation=") + backup::kFusionNote + "=y"});
  }
  // Earlier releases have the option, but could fail to restore such a backup.
  if (strverscmp(PgBackRest::Version().c_str(), "pgBackRest 2.55") >= 0) {
    command.argv.emplace_back("--repo1-block");
  }
  Pacer pacer(order.bytes_per_second);
  if (order.bytes_per_second != 0) {
    if (!Exists("/proc/self/io") || !Exists("/proc/thread-self/children")) {
      return Status::Error("0A000", "this kernel does not show what pgBackRest reads")
          .WithHint("Set pgquorum.backup_max_rate to 0.");
    }
    command.on_start = [&pacer](pid_t pid) { pacer.Watch(pid); };
    command.while_waiting = [&pacer] { pacer.Tick(); };
    command.tick = std::chrono::milliseconds(20);
  }
  // The pgBackRest of an attempt that was killed may hold its lock for a moment more.
  AwaitUntil(After(std::chrono::seconds(30)), std::chrono::milliseconds(500), [&] {
    status = work.repository.FinishWithProgress(command, "take the backup", "copying files",
                                                work.sink());
    return status.detail().find("ERROR: [050]") == std::string::npos;
  });
  return status;
}

// A backup counts only when the archive has its WAL. Waits as long as the archive grows.
Result<Catalog> AwaitWal(const Work& work) {
  const std::chrono::seconds stall_timeout(work.order.stall_timeout_us / backup::kSecondUs);
  constexpr std::chrono::milliseconds kLongestPause(5000);
  work.Progress("waiting for WAL");
  SteadyTime deadline = After(stall_timeout);
  backup::Lsn end;
  for (std::chrono::milliseconds pause(100);; pause = std::min(pause * 2, kLongestPause)) {
    Result<Catalog> catalog = work.ReadCatalog();
    const BackupSet* taken =
        catalog.ok() ? catalog.value().FindByJob(work.order.job.Token()) : nullptr;
    if (taken == nullptr) {
      return catalog.ok() ? SystemError("the repository does not list the backup")
                          : catalog.status();
    }
    work.report.result = taken->label;
    if (taken->restorable()) {
      return catalog;
    }
    if (std::exchange(end, catalog.value().history.end) != catalog.value().history.end) {
      deadline = After(stall_timeout);
    }
    if (end >= taken->stop || std::chrono::steady_clock::now() > deadline) {
      return WrongState("the WAL of backup " + taken->label + " has not reached the repository")
          .WithHint(
              "See system.wal_archive, system.wal_archive_gaps and pgquorum.backup_stall_timeout.");
    }
    Pause(pause);
  }
}

// pgBackRest copies such pages, and only warns. Nothing may expire then: an older backup may have
// their only good copy.
bool EndsWithBadPages(const Catalog& catalog) {
  return !catalog.backups.empty() && catalog.with_bad_pages.contains(catalog.backups.back().label);
}

Status CheckPages(const Work& work, const Catalog& catalog) {
  if (!EndsWithBadPages(catalog)) {
    return Status::Ok();
  }
  const std::string& label = catalog.backups.back().label;
  const Result<std::string> info =
      work.repository.Call({"info", "--set=" + label}, "read " + label);
  return Status::Error(kDataCorrupted, "backup " + label + " has a wrong page checksum")
      .WithDetail("The files are " + backup::FilesWithBadPages(info.ok() ? info.value() : "") + ".")
      .WithHint("Use system.repair_block(), and take another backup. Nothing expires until then.");
}

Status Expire(const Work& work, const Catalog& catalog) {
  work.Progress("expiring");
  const backup::Expiry expiry =
      PlanExpiry(catalog.backups, work.order.retention, NowMicroseconds());
  Status status;
  for (const std::string& label : expiry.labels) {
    status = status.ok()
                 ? work.repository.Call({"expire", "--set=" + label}, "expire " + label).status()
                 : status;
  }
  if (status.ok()) {
    status = work.repository
                 .Call({"expire", "--repo1-retention-archive-type=incr",
                        "--repo1-retention-archive=" +
                            std::to_string(expiry.with_wal + catalog.unlisted_backups)},
                       "expire WAL")
                 .status();
  }
  return status.ok() ? work.ReadCatalog().status() : status;
}

// A full repository has no room for the backup that would let the old ones go.
Result<Catalog> MakeRoom(const Work& work) {
  work.Progress("starting");
  Result<Catalog> catalog = work.ReadCatalog();
  if (catalog.ok() && !EndsWithBadPages(catalog.value()) &&
      PlanExpiry(catalog.value().backups, work.order.retention, NowMicroseconds()).with_wal <
          catalog.value().backups.size()) {
    (void)Expire(work, catalog.value());  // it is repeated after the backup, and reported
  }
  return catalog;
}

Status BackUpAndExpire(const Work& work, const Result<Catalog>& before) {
  if (!before.ok()) {
    return before.status();
  }
  // An earlier attempt may have finished it.
  const BackupSet* earlier = before.value().FindByJob(work.order.job.Token());
  const Status copied =
      earlier != nullptr && earlier->restorable() ? Status::Ok() : CopyFiles(work, before.value());
  const Result<Catalog> after = copied.ok() ? AwaitWal(work) : copied;
  const Status sound = after.ok() ? CheckPages(work, after.value()) : after.status();
  return sound.ok() ? Expire(work, after.value()) : sound;
}

}  // namespace

Status ServeStandby(const Work& work) {
  const backup::WorkOrder& order = work.order;
  // A standby cluster has its own stanza. The certificate alone admits the client.
  Command command = PgBackRest(work.repository.config(), "", work.repository.scratch())
                        .Prepare({"server", "--tls-server-address=" + order.link.host,
                                  std::string("--tls-server-auth=") + backup::kLinkName + "=*"});
  // Its children read their options anew. Their lock must not hold up the primary's own attempt.
  command.environment.emplace_back("PGBACKREST_CONFIG", work.repository.config());
  command.environment.emplace_back("PGBACKREST_LOCK_PATH", work.repository.scratch());
  for (const auto& [name, value] : ConninfoEnvironment(BackupConninfo(order))) {
    command.environment.emplace_back(name, value);
  }
  Status status = StageOutsideConfiguration(BackupConninfo(order), order.data_directory);
  status = status.ok() ? AddLinkOptions(work, "--tls-server-", command) : status;
  return status.ok() ? PgBackRest::Finish(command, "listen on pgquorum.backup_port").status()
                     : status;
}

// The second repository comes first: the schedule sees only the backups of the first one, and so
// repeats a job until both have it. Damaged pages are no reason to repeat it.
Status TakeBackup(const Work& work) {
  const Result<Catalog> before = MakeRoom(work);
  Status second =
      work.OnSecond([](const Work& other) { return BackUpAndExpire(other, MakeRoom(other)); });
  if (!second.ok() && second.sqlstate() != kDataCorrupted) {
    return second;
  }
  const Status first = BackUpAndExpire(work, before);
  return first.ok() ? second : first;
}

}  // namespace pgquorum::cli
