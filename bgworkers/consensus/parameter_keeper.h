// Applies the cluster's parameters to this server, reports what is in force, and keeps its standby
// limits at least as high as the primary's (docs/operate/configuration.md). Main thread only.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "bgworkers/consensus/postgres/postgres_facts.h"
#include "bgworkers/consensus/postgres/postgres_files.h"
#include "bgworkers/consensus/start_check.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"
#include "cluster/policy/standby_limits.h"

namespace pgquorum::consensus {

class ParameterKeeper {
 public:
  ParameterKeeper(std::string data_directory, std::string state_directory, failover::NodeId self);

  // Writes the parameter file and asks for a reload when the cluster's values have changed.
  // `cluster` must be current: an old state would bring old values back.
  void Apply(const failover::ClusterState& cluster, failover::BootId boot);

  // This process has reloaded what Apply() wrote, and Refresh() has not seen it yet.
  bool Reloaded() const;
  void Refresh(const ConfigFiles& files);

  // The server has come up with the parameters that its start found. Cheap when repeated.
  void EndTrial(failover::TimeNs now);

  // Records the primary's limits for the next start. True: restart now to adopt them.
  bool FollowPrimary(const failover::ClusterState& cluster, const failover::PeerViews& peers,
                     const PostgresFacts& pg, failover::TimeNs now);

  const failover::ParameterReport& report() const { return report_; }
  bool PendingRestart() const;

 private:
  Status WriteParameters(const failover::RecordStore::Space& records);
  void RecordPrimaryLimits(const parameters::Limits& limits, Timeline timeline,
                           const PostgresFacts& pg);
  std::string Problem(const std::string& name, const ConfigFiles& files) const;
  void CheckStart(const ConfigFiles& files);
  std::string StateFile(const char* name) const { return state_directory_ + "/" + name; }

  std::string data_directory_;
  std::string state_directory_;
  failover::NodeId self_;

  uint64_t seen_index_ = 0;     // Apply() has tried this state
  uint64_t written_index_ = 0;  // the files hold this state
  std::optional<failover::RecordStore::Space> written_;
  std::map<std::string, std::string> rejected_;  // name -> why this server cannot take the value
  std::optional<int64_t> stale_reload_;          // time of the last reload before the file changed
  failover::TimeNs end_trial_at_ = 0;
  std::optional<parameters::Limits> recorded_;
  failover::TimeNs too_low_since_ = 0;
  failover::ParameterReport report_;
  StartCheck start_check_;
};

}  // namespace pgquorum::consensus
