// Has the `pgquorum` program carry out a backup::WorkOrder beside the worker. Main thread only.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <utility>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/task.h"
#include "backup/records.h"

namespace pgquorum::consensus {

// With this node's paths and the cluster's settings.
backup::WorkOrder NewWorkOrder(backup::WorkOrder::Action action,
                               const backup::Repository& repository, const NodeState& state,
                               TaskHost& host);

class BackupProcess {
 public:
  static constexpr std::chrono::hours kNoTimeout = std::chrono::hours(24 * 365);

  // `name` is that of its report file.
  explicit BackupProcess(std::string name) : name_(std::move(name)) {}

  void Start(backup::WorkOrder order, std::chrono::milliseconds timeout = kNoTimeout);
  // The last report, once. It has an error unless the process has succeeded.
  std::optional<backup::WorkReport> Poll();
  // What the running process has reported so far.
  backup::WorkReport Peek() const;
  // It removes its files, and then ends.
  void Interrupt() const { child_.Signal(SIGTERM); }
  void Kill();

  // Until Poll() has returned the report.
  bool running() const { return child_.running() || !start_error_.empty(); }

 private:
  std::string name_;
  std::string report_file_;
  std::string start_error_;
  ChildProcess child_;
};

}  // namespace pgquorum::consensus
