// The consensus worker's end of bgworkers/monitor: it runs that worker while it is wanted.
#pragma once

#include <array>
#include <utility>
#include <vector>

#include "bgworkers/consensus/postgres/postgres_helper.h"
#include "bgworkers/monitor/mailbox.h"
#include "monitoring/alerts/job.h"
#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

class MonitorLink {
 public:
  using Results = std::vector<std::pair<uint32_t, alerts::JobResult>>;  // by claim

  // Starts or stops the monitor worker, and returns the jobs that have ended.
  Results Step(bool wanted, failover::TimeNs now);
  // Returns false if the monitor worker cannot take the job.
  bool Post(const alerts::Job& job, failover::TimeNs now);
  bool running() const;

 private:
  struct Posted {
    uint32_t claim = 0;
    failover::TimeNs at = 0;
  };

  void CreateMailbox();
  void Start();
  void Stop();
  // Returns true once after each end of the process.
  bool Ended();

  monitor::Mailbox* mailbox_ = nullptr;
  dsm_handle segment_ = 0;
  HelperProcess worker_;
  bool started_ = false;  // and Ended() has not said otherwise
  failover::TimeNs next_start_ = 0;
  bool warned_ = false;
  std::array<Posted, alerts::kMaxJobs> posted_;
};

}  // namespace pgquorum::consensus
