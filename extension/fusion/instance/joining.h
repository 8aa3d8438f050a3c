// Whether and how this server may become an instance: its role, and the identity and coherence of
// its storage.
#pragma once

#include <map>
#include <optional>

#include "cachefusion/storage/mount_probe.h"
#include "cachefusion/storage/votes.h"
#include "extension/fusion/instance/links.h"

namespace pgquorum::fusion::server {

// Members of the roster that the locks or votes on the storage prove dead to `self`.
Result<InstanceSet> ProvedDead(const Roster& roster, const RosterEntry& self);

class Joining {
 public:
  // The next roster: with this server in it, whose locks it then holds, or with its former life
  // fenced. Nothing: not yet. To be called again and again.
  Result<std::optional<Roster>> Propose(Roster roster, Links& links);

 private:
  Result<bool> Claim(Roster& roster, RosterEntry& self);
  Result<bool> Adopt(Roster& roster);
  Result<bool> SeesMembers(const Roster& roster, const RosterEntry& self);
  Result<bool> ProbeMounts(const RosterEntry& member, const std::string& name,
                           const RosterEntry& self);

  struct FirstLook {
    uint64_t renewal = 0;
    uint64_t at_us = 0;
  };
  std::map<Incarnation, FirstLook> votes_;
  struct Probing {
    MountProbe probe;
    uint64_t since_us = 0;
    ProbeResult result = ProbeResult::kPending;  // stands until one of the two restarts
  };
  std::map<Incarnation, Probing> probes_;
  VoteWatch standalone_;
  bool proposed_ = false;
};

// Its pgquorum.fusion_address, or else its Raft address; empty while that is not known.
std::string InterconnectHostOf(uint32_t node);

}  // namespace pgquorum::fusion::server
