// This node's end of the link for a backup from a standby (docs/design/0049-backup.md). Each end
// makes a key for one attempt, and gossips its certificate.
#pragma once

#include <optional>
#include <string>

#include "bgworkers/consensus/backup_process.h"
#include "transport/pki.h"

namespace pgquorum::consensus {

class BackupLink {
 public:
  // On the primary it runs pgBackRest's server as long as the attempt lasts.
  void Step(const backup::BackupState& backups, const NodeState& state, TaskHost& host);

  // Empty until the other end has answered.
  const std::optional<backup::PrimaryLink>& established() const { return established_; }
  // Why the attempt cannot go on, or empty.
  const std::string& error() const { return error_; }

 private:
  void Begin(const NodeState& state, TaskHost& host);
  void Hear(failover::NodeId peer, const NodeState& state);
  void Serve(const backup::Repository& repository, const NodeState& state, TaskHost& host);

  std::string attempt_;  // empty: this node is no end
  failover::Timeline timeline_;
  failover::TimeNs deadline_ = 0;
  transport::Authority own_;
  std::optional<backup::PrimaryLink> established_;
  std::string error_;
  BackupProcess server_{"server"};
};

}  // namespace pgquorum::consensus
