// Keeps the primary from removing rows that routed reads on standbys need. Unlike
// hot_standby_feedback, it holds only while this router has such reads, and only for them.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "router/cluster_view.h"

namespace pgquorum::router {

class ReadHorizon {
 public:
  ReadHorizon(Platform& platform, ClusterView& view) : platform_(platform), view_(view) {}

  // A read wants a standby. False: it should wait a moment, because the hold is only beginning.
  bool Request();
  // The standby has replayed all that was removed without regard to it.
  bool Covers(uint64_t standby) const;
  // `is_read` says whether a routed read runs on a node.
  void Tick(const std::function<bool(uint64_t)>& is_read);

 private:
  void Send(const std::function<bool(uint64_t)>& is_read);

  Platform& platform_;
  ClusterView& view_;
  // Of its own: the transaction that judges a login would end the hold.
  std::unique_ptr<ControlLink> link_;
  // The primary's position when the hold began to include each standby; empty until it has
  // answered.
  std::map<uint64_t, std::optional<WalPosition>> included_;
  int64_t wait_until_ms_ = 0;
  int64_t hold_until_ms_ = 0;
  bool asked_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
