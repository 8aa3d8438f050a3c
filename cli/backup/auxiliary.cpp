#include "cli/backup/auxiliary.h"

#include <algorithm>
#include <csignal>

#include "cli/backup/origin_configuration.h"
#include "cli/common/await.h"
#include "cli/config/config_text.h"
#include "cli/common/console.h"
#include "cli/common/process.h"
#include "base/program_output.h"
#include "base/storage/files.h"
#include "base/text_codes.h"

namespace pgquorum::cli {
namespace {

constexpr char kPreparedLimit[] = "max_prepared_transactions";
constexpr std::size_t kMaxSocketDirectoryBytes = 90;

bool IsReady(const fs::path& data, pid_t pid) {
  const Result<std::string> file = identity::ReadFile(data / "postmaster.pid");
  return file.ok() && file.value().starts_with(std::to_string(pid) + "\n") &&
         file.value().find("\nready") != std::string::npos;
}

}  // namespace

AuxiliaryServer::Settings WalSizeSettings(const ControlData& control) {
  constexpr uint64_t kDefaultMinMb = 80;
  constexpr uint64_t kDefaultMaxMb = 1024;
  const uint64_t least_mb = 2 * (control.wal_segment_bytes >> 20);
  if (least_mb <= kDefaultMinMb) {
    return {};
  }
  return {{"min_wal_size", std::to_string(least_mb) + "MB"},
          {"max_wal_size", std::to_string(std::max(2 * least_mb, kDefaultMaxMb)) + "MB"}};
}

void AuxiliaryServer::Kill() {
  if (process_.running()) {
    process_.Signal(SIGQUIT);
    process_.Wait();
  }
}

AuxiliaryServer::~AuxiliaryServer() {
  Kill();
  if (sockets_ != home_ && !sockets_.empty()) {
    RemoveQuietly(sockets_, true);
  }
}

Status AuxiliaryServer::WriteSettings(Settings settings) {
  const Result<ControlData> control = ReadControlData(installation_, data_);
  if (!control.ok()) {
    return control.status();
  }
  if (sockets_.empty()) {
    std::string shorter = "/tmp/pgquorum-socket-XXXXXX";
    const bool fits = home_.native().size() <= kMaxSocketDirectoryBytes;
    sockets_ = fits || mkdtemp(shorter.data()) == nullptr ? home_ : fs::path(shorter);
  }
  // Each run writes its own into the control file.
  limits_ = limits_.empty() ? control.value().limits : limits_;
  // The primary may have raised it after the backup.
  settings[kPreparedLimit] = std::to_string(std::max(limits_[kPreparedLimit], 1000L));
  for (const auto& [name, value] : limits_) {
    settings.emplace(name, std::to_string(value));
  }
  settings.merge(WalSizeSettings(control.value()));
  settings.insert({{"data_directory", data_},
                   {"listen_addresses", ""},
                   {"port", backup::kAuxiliaryPort},
                   {"unix_socket_directories", "\"" + sockets_.string() + "\""},
                   {"hot_standby", "off"},
                   {"autovacuum", "off"},
                   {"max_logical_replication_workers", "0"},
                   {"max_replication_slots", "1000"},  // and origins, up to PostgreSQL 17
                   // Starting without would erase the commit timestamps.
                   {"track_commit_timestamp", control.value().commit_timestamps ? "on" : "off"},
                   {"lc_messages", "C"},
                   {"log_line_prefix", ""}});
  if (MajorVersionOf(data_) >= 18) {
    settings.emplace("max_active_replication_origins", "1000");
  }
  std::string text;
  for (const auto& [name, value] : settings) {
    text += name + " = " + QuoteSetting(value) + "\n";
  }
  Status status = WriteFile(home_ / "postgresql.conf", text);
  status = status.ok() ? WriteFile(home_ / "pg_ident.conf", "") : status;
  return status.ok() ? WriteFile(home_ / "pg_hba.conf", "local all all trust\n") : status;
}

Status AuxiliaryServer::Start(const Settings& settings, const Environment& environment,
                              const std::function<Status()>& while_waiting) {
  Settings all = settings;
  // Workers get their places in the order of the libraries, and only the fusion storage's two may
  // run.
  all["max_worker_processes"] = has_fusion() ? "2" : "0";
  if (has_fusion()) {
    std::string& libraries = all["shared_preload_libraries"];
    libraries = libraries.empty() ? "pgquorum" : "pgquorum, " + libraries;
    all["pgquorum.fusion_storage"] = fusion_storage_;
  }
  if (Status written = WriteSettings(all); !written.ok()) {
    return written;
  }
  ChildCommand command{{installation_.Program("postgres"), "-D", home_}};
  for (const auto& [name, value] : environment) {
    command.environment[name] = value;
  }
  command.environment[backup::kAuxiliaryVariable] = "1";
  command.timeout.reset();
  command.log_file = home_ / "server.log";
  command.death_signal = SIGQUIT;
  Status started = WriteFile(command.log_file, "");
  started = started.ok() ? process_.Start(std::move(command)) : started;
  if (!started.ok()) {
    return started;
  }
  while (!IsReady(data_, process_.pid())) {
    if (Status status = Runs() ? while_waiting() : Failure(); !status.ok()) {
      return status;
    }
    Pause(std::chrono::milliseconds(50));
  }
  return has_fusion() ? AwaitFusionStorage() : Status::Ok();
}

Status AuxiliaryServer::Serve(Settings settings) {
  Result<Settings> origin = OriginSettings(installation_, data_);
  if (!origin.ok()) {
    return origin.status();
  }
  settings.merge(origin.value());
  settings["fsync"] = "off";
  if (MajorVersionOf(data_) >= 17) {
    settings["event_triggers"] = "off";  // one could refuse the login
  }
  return Start(settings, {}, Status::Ok);
}

// The copy has no role to ask with. There is no redo to replay, so it takes a moment.
Status AuxiliaryServer::AwaitFusionStorage() {
  const auto open = [this] { return Log().find("fusion storage is open") != std::string::npos; };
  AwaitUntil(After(std::chrono::minutes(2)), std::chrono::milliseconds(50),
             [&] { return open() || !Runs() || WasInterrupted(); });
  const std::string log = Log();
  return open() ? Status::Ok()
                : SystemError("the restored fusion storage does not open")
                      .WithDetail(log.substr(std::min(log.rfind("LOG: "), log.size())));
}

Status AuxiliaryServer::RunToTarget(const Settings& settings, const Environment& environment,
                                    const std::function<Status()>& while_waiting) {
  const Status status = Start(settings, environment, while_waiting);
  if (status.ok()) {
    return SystemError("the recovery has promoted the copy");
  }
  return ended_well_ && Log().find("shutdown at recovery target") != std::string::npos
             ? Status::Ok()
             : status;
}

SingleUser AuxiliaryServer::single_user() const {
  std::error_code error;
  ReplayLimits limits = limits_;
  const long prepared = std::distance(fs::directory_iterator(data_ / "pg_twophase", error), {});
  limits[kPreparedLimit] = std::max(limits[kPreparedLimit], prepared);
  return {installation_, {data_, home_}, limits};
}

Status AuxiliaryServer::RunInEachDatabase(const std::vector<std::string>& statements) const {
  const SingleUser server = single_user();
  const Result<std::vector<std::string>> databases =
      server.Query("template0",
                   "SELECT encode(convert_to(datname, 'SQL_ASCII'), 'hex') FROM pg_database "
                   "WHERE datallowconn AND datconnlimit <> -2");
  Status status = databases.status();
  for (std::size_t i = 0; status.ok() && i < databases.value().size(); ++i) {
    status = server.Run(FromHex(databases.value()[i]).value_or(""), statements);
  }
  return status;
}

bool AuxiliaryServer::Runs() {
  if (const std::optional<ChildResult> result = process_.Poll()) {
    ended_well_ = result->ok();
  }
  return process_.running();
}

Status AuxiliaryServer::Stop() {
  process_.Signal(SIGINT);
  if (!process_.running() || !process_.Wait().ok()) {
    return Failure();
  }
  return has_fusion() ? WriteSettings({}) : Status::Ok();  // for single_user()
}

std::string AuxiliaryServer::Log() const {
  const Result<std::string> log = identity::ReadFile(home_ / "server.log", std::size_t{1} << 30);
  return log.ok() ? log.value() : "";
}

Status AuxiliaryServer::Failure() const {
  const std::string log = Log();
  const std::size_t panic = log.find("PANIC: ");
  return SystemError("the recovery failed")
      .WithDetail(ErrorReason(panic == std::string::npos ? log : log.substr(panic)));
}

}  // namespace pgquorum::cli
