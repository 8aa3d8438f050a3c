#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
}

#include <filesystem>

#include "bgworkers/consensus/backup_process.h"
#include "bgworkers/consensus/member_conninfo.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_config.h"

namespace pgquorum::consensus {
namespace {

std::string OwnServerConninfo(const NodeState& state, TaskHost& host) {
  Upstream own = MemberLogin(state.cluster, state.self, "pgquorum backup");
  own.host = host.node_identity().listen.host;
  own.port = host.node_identity().listen.port;
  own.connect_timeout_s = 10;
  own.tcp_user_timeout_ms = 0;
  return BuildPrimaryConninfo(own);
}

}  // namespace

backup::WorkOrder NewWorkOrder(backup::WorkOrder::Action action,
                               const backup::Repository& repository, const NodeState& state,
                               TaskHost& host) {
  const failover::Settings& settings = state.cluster.settings();
  backup::WorkOrder order;
  order.action = action;
  order.repository = repository;
  order.data_directory = DataDir;
  order.state_directory = host.state_directory();
  order.scratch_directory = SettingInForce("pgquorum.backup_scratch_directory");
  order.fusion = !SettingInForce("pgquorum.fusion_storage").empty();
  order.conninfo = OwnServerConninfo(state, host);
  order.segment_size = static_cast<uint64_t>(wal_segment_size);
  order.timeline = OwnReport(state).history.timeline;
  order.compression_level = static_cast<uint32_t>(settings.backup_compression_level);
  order.workers = static_cast<uint32_t>(settings.backup_parallel_workers);
  order.bytes_per_second = static_cast<uint64_t>(settings.backup_max_rate);
  order.retention.daily = static_cast<uint32_t>(settings.backup_keep_daily);
  order.retention.weekly = static_cast<uint32_t>(settings.backup_keep_weekly);
  order.retention.monthly = static_cast<uint32_t>(settings.backup_keep_monthly);
  order.retention.yearly = static_cast<uint32_t>(settings.backup_keep_yearly);
  order.retention.pitr_window_us = settings.backup_pitr_window / 1000;
  order.stall_timeout_us = settings.backup_stall_timeout / 1000;
  return order;
}

void BackupProcess::Start(backup::WorkOrder order, std::chrono::milliseconds timeout) {
  Kill();
  report_file_ = order.state_directory + "/" + backup::kBackupDirectory + "/" + name_ + ".report";
  order.report_file = report_file_;
  unlink(report_file_.c_str());
  ChildCommand command = {
      {std::filesystem::path(my_exec_path).replace_filename("pgquorum"), backup::kWorkArgument},
      Encode(order)};
  command.timeout = timeout;
  command.hidden_environment = "PG";  // libpq's variables would redirect pgBackRest and pg_amcheck
  start_error_ = child_.Start(command).message();
}

backup::WorkReport BackupProcess::Peek() const {
  const Result<std::string> bytes = identity::ReadFile(report_file_);
  return backup::Decode<backup::WorkReport>(bytes.ok() ? bytes.value() : "")
      .value_or(backup::WorkReport());
}

std::optional<backup::WorkReport> BackupProcess::Poll() {
  if (!start_error_.empty()) {
    backup::WorkReport report;
    report.error = std::exchange(start_error_, "");
    return report;
  }
  const std::optional<ChildResult> ended = child_.Poll();
  if (!ended) {
    return std::nullopt;
  }
  backup::WorkReport report = Peek();
  if (!ended->ok() && report.error.empty()) {
    report.error = "the program pgquorum ended with " + ended->Describe();
  }
  return report;
}

void BackupProcess::Kill() {
  child_.Kill();
  start_error_.clear();
}

}  // namespace pgquorum::consensus
