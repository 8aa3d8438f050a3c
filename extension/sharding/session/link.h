// A connection to a shard group or a standby.
#pragma once

#include "extension/sharding/catalog.h"
#include "extension/sharding/coordinator.h"
#include "pgcommon/remote/connection.h"

namespace pgquorum::sharding {

// How long a server may be silent while others wait for this process.
inline constexpr long kSilenceMs = 1000;
// A group that is silent for this long is unreachable, until the resolver reaches it again.
inline constexpr long kUnreachableMs = 3000;
void MarkUnreachable(int group);

// Its functions raise only for an interrupt. It is lost when the server ceases to be the primary.
class Link : public remote::Connection {
 public:
  // To a server that takes requests. On failure, appends the reasons.
  bool OpenServer(const char* conninfo, const char* application_name, const char* options,
                  StringInfo failures);
  // To another member of this cluster, which knows the purpose by `application_name`.
  bool OpenMember(const char* node, const char* application_name, const char* options = "");
  // To a group's primary, as pgquorum_shard. It tries no more hosts once `watched` is unreachable.
  bool OpenPrimary(const GroupAddress& address, StringInfo failures,
                   const Coordinator& self = Self(), GroupSet watched = {});
  // The same, and the group accepts this coordinator. A refusal stays in result().
  bool OpenGroup(int group, StringInfo failures, const Coordinator& self = Self(),
                 GroupSet watched = {});
  bool OpenUnlessUnreachable(int group) {
    return OpenGroup(group, makeStringInfo(), Self(), GroupSet::Of(group));
  }
  // Of the coordinator that it was opened for.
  uint64 epoch() const { return epoch_; }
  bool refused() const;
  // Of the server, when OpenGroup() reached it; else 0.
  uint64 timeline() const { return is_open() ? timeline_ : 0; }
  bool LeadsTo(const GroupAddress& address) const {
    return timeline() != 0 && fingerprint_ == address.Fingerprint();
  }
  // As of the last answer; kBase without a connection.
  GroupLevel level() const;

  void SendRequest(std::string_view first, std::string_view second = {});
  // Valid until the next request.
  StringInfoData Reply() const;

 private:
  uint64 timeline_ = 0;
  uint64 epoch_ = 0;
  Size fingerprint_ = 0;
};

}  // namespace pgquorum::sharding
