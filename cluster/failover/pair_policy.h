// The Raft leader's policy in a pair of clusters: switchover, following, and giving way to a later
// primary (docs/design/0051-cluster-pair.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "cluster/failover/partner_status.h"

namespace pgquorum::failover {

struct CoordinatorInputs;
struct CoordinatorOutput;

class PairPolicy {
 public:
  // The next entry, if any. Precondition: the cluster is paired.
  std::optional<Command> Step(const CoordinatorInputs& in, CoordinatorOutput& out);

 private:
  using In = CoordinatorInputs;
  using Out = CoordinatorOutput;
  enum class Phase : uint8_t { kAgreeing, kCheckpoint, kDraining, kRecruiting, kFetching };

  std::optional<Command> HandOver(const In& in, const PartnerStatus* partner, Out& out);
  std::optional<Command> Drain(const In& in, const FailoverRequest& request, Out& out);
  std::optional<Command> Demote(const In& in, Out& out);
  std::optional<Command> StandBy(const In& in, const PartnerStatus* partner, Out& out);
  std::optional<Command> TakeOver(const In& in, const PairState& offer, Out& out);
  // Ends the attempt once it has been in this phase for too long.
  std::optional<Command> Await(const In& in, Phase phase, const std::string& what, Out& out);

  std::pair<uint64_t, Phase> phase_;  // with its attempt
  TimeNs phase_since_ = 0;
  int64_t writer_seen_us_ = 0;  // in either cluster
};

// Why the coordinator must neither appoint nor resume a writer now; empty if it may.
std::string WhyNoWriter(const CoordinatorInputs& in);

}  // namespace pgquorum::failover

#include "base/pure.h"
