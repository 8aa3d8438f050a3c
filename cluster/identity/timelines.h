// Who began the timelines of this node's WAL (docs/design/0026-timelines-at-boot.md).
//
// The cluster assigns timelines, but PostgreSQL begins one for whoever promotes it, and may take an
// id that the cluster gives to another node. WAL of such a *foreign* timeline must never count as
// the cluster's. No process of ours has to be alive during that promotion: every boot judges what
// the life before it has left on disk.
//
//   STATE/timelines   Timelines   a TextRecord; written by the postmaster at a boot and by the
//                                 consensus worker before a promotion, removed by a repair
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::identity {

inline constexpr char kTimelinesFile[] = "timelines";  // in the state directory

// What a boot finds before recovery begins. Timeline 0 is none.
struct LastLife {
  uint32_t newest = 0;          // the newest history file that recovery will find
  uint32_t wrote_on = 0;        // the control file is that of a writer on this timeline
  bool standby_signal = false;  // still there: a promotion removes it before it writes a history
  uint32_t marked = 0;          // Mark::timeline: the worker saw the node get there by an order
};

enum class Origin : uint8_t {
  kAccountedFor,  // the last life began no timeline, or the one that it was ordered to
  kByHand,
  // The server died in the middle of a promotion, or somebody removed the signal file of a standby
  // that had just received the timeline. It can be neither counted nor left out, so the directory
  // must not stand for what the node has acknowledged.
  kDoubtful,
};

struct Timelines {
  uint32_t judged = 0;    // LastLife::newest of the last boot; 0: the directory is new to this node
  uint32_t ordered = 0;   // of the last promotion that an entry of the Raft log ordered
  uint32_t foreign = 0;   // from this timeline on the WAL is not the cluster's
  uint32_t readable = 0;  // clients may read all that the node wrote on it, also without a majority
  bool operator==(const Timelines&) const = default;

  // Once a boot; durable before recovery begins, which wipes the traces out.
  Origin Judge(const LastLife& life);
  // Durable before the promotion. The assigned timeline takes in whatever lies below it.
  void Order(uint32_t timeline);

  std::string Format() const;
  static Result<Timelines> Parse(std::string_view text);
};

}  // namespace pgquorum::identity

#include "base/pure.h"
