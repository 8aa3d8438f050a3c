// This node's end of the link for a backup from a standby (docs/design/0049-backup.md). Each end
// makes a key for one attempt, and gossips its certificate. The standby may be of the other
// cluster.
#pragma once

#include <optional>
#include <string>

#include "bgworkers/consensus/backup_process.h"
#include "transport/pki.h"

namespace pgquorum::consensus {

// Whether the primary of the other cluster lets this standby cluster take backups.
bool PartnerOffersLink(const NodeState& state);

class BackupLink {
 public:
  // On the primary it runs pgBackRest's server as long as the attempt lasts.
  void Step(const backup::BackupState& backups, const NodeState& state, TaskHost& host);

  // Empty until the other end has answered.
  const std::optional<backup::PrimaryLink>& established() const { return established_; }
  // Why the attempt cannot go on, or empty.
  const std::string& error() const { return error_; }
  // pgBackRest allows one backup of a server at a time, so this node's own must wait.
  bool serves_partner() const { return serves_ && IsPartnerNode(attempt_.peer); }

 private:
  struct Attempt {
    std::string name;  // empty: this node is no end
    failover::NodeId peer;
    bool operator==(const Attempt&) const = default;
  };

  Attempt NextAttempt(const backup::BackupState& backups, const NodeState& state) const;
  void Begin(const NodeState& state, TaskHost& host);
  void Hear(const NodeState& state);
  void Serve(const backup::Repository& repository, const NodeState& state, TaskHost& host);

  Attempt attempt_;
  bool serves_ = false;
  failover::Timeline timeline_;
  failover::TimeNs deadline_ = 0;
  transport::Authority own_;
  std::optional<backup::PrimaryLink> established_;
  std::string error_;
  BackupProcess server_{"server"};
};

}  // namespace pgquorum::consensus
