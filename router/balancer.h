// Chooses the node for a read.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "router/control.h"
#include "router/locality.h"

namespace pgquorum::router {

// A node that admits clients now.
struct Candidate {
  const DataNode* node = nullptr;
  bool primary = false;
  WalPosition position;
  uint64_t busy_backends = 0;
  bool remote = false;  // in another region than the router
  bool lags = false;
  bool keeps_up = false;  // it is probably ahead of `position` by now
  bool own = false;       // the router's
  int64_t offered = 0;    // its OfferedLoad
};

struct ReadRequest {
  Workload workload = Workload::kAuto;
  WalPosition min_position;   // what the node must have replayed
  bool with_primary = false;  // also if no policy names it
  bool may_wait = false;      // the request can run elsewhere if the node does not get there soon
  uint32_t followed_table = 0;
};

class Balancer {
 public:
  // Null if no node qualifies: the read then goes to the primary.
  const DataNode* Choose(const Topology& topology, std::span<const Candidate> candidates,
                         const ReadRequest& request);

  // Of all routers, which thus choose the same node for each.
  void SetFollowedTables(std::vector<uint32_t> tables) { followed_ = std::move(tables); }

 private:
  // Smooth weighted round robin: each choice credits all, and debits the chosen one.
  using Credits = std::map<uint64_t, int64_t>;

  const DataNode* ChooseHome(uint32_t table) const;
  const DataNode* ChooseInTurn(Credits& credits) const;

  std::vector<uint32_t> followed_;
  Credits credits_;
  Credits local_credits_;  // PreferOwnNode() has another scale
  std::vector<const Candidate*> qualified_;
  std::vector<NodeShare> shares_;  // of each of those
};

}  // namespace pgquorum::router

#include "base/pure.h"
