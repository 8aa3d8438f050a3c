// The order of nodes that ask for pre-votes at the same time.
#pragma once

#include <cstdint>
#include <tuple>

#include "raftlog/types.h"

namespace pgquorum::raft {

// Every voter computes the same order: the better log, then the higher priority, then the lower id.
struct CandidateRank {
  Term log_term;
  Index log_index;
  uint32_t priority = 0;
  NodeId id;

  static CandidateRank Of(const Message& request) {
    return {request.log_term, request.log_index, request.priority, request.from};
  }

  bool Outranks(const CandidateRank& other) const {
    return std::tie(log_term, log_index, priority, other.id) >
           std::tie(other.log_term, other.log_index, other.priority, id);
  }
};

}  // namespace pgquorum::raft

#include "base/pure.h"
