// Who uses a shared storage: the one value that the instances agree on by consensus. It changes by
// compare-and-set alone, so each function here is a proposal for the next value.
//
//   Join ──► member ──► evicted ──► fenced ──(retired and resolved)──► gone
//               └──────────────────────▲
//
// An evicted life counts for everything until it is fenced: only a proof that none of its processes
// runs lets the others go on. So no instance needs a lease.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cachefusion/membership.h"

namespace pgquorum::fusion {

enum class LifeState : uint8_t { kMember = 0, kEvicted = 1, kFenced = 2 };

// The beginning of the SHA-256 of the public key that a life shows on the interconnect.
using KeyDigest = std::array<char, 16>;

inline constexpr uint16_t kVirtualNodesStep = 8;  // so that they take one byte of the roster

// One life of one server.
struct RosterEntry {
  InstanceId instance;  // free again when the entry is gone
  Incarnation incarnation;
  LifeState state = LifeState::kMember;
  bool retired = false;   // the disk has all that its redo made
  bool resolved = false;  // its transactions have their outcomes
  uint32_t node = 0;      // of the cluster; 0: a standalone server that had the storage before
  uint64_t boot = 0;      // of that node's server; names the life's bytes in the lock file
  uint32_t kernel = 0;    // a hash of the run of the kernel
  uint64_t lock_file =
      0;  // a hash of that and the file: lives with the same see each other's locks
  uint16_t port = 0;
  KeyDigest key = {};
  uint8_t ring_weight = 0;  // its virtual nodes, in units of kVirtualNodesStep

  bool operator==(const RosterEntry&) const = default;
  uint16_t virtual_nodes() const { return static_cast<uint16_t>(ring_weight * kVirtualNodesStep); }
  bool live() const { return state != LifeState::kFenced; }
};

// What a member has found out about the entries of one roster.
struct Findings {
  InstanceSet dead;      // proved
  InstanceSet suspects;  // silent, or standing still
  InstanceSet resolved;
  Epoch retired_in;      // in this epoch all dead threads were retired; 0: in none
  bool opened = false;   // its own control file is on the storage
  bool primary = false;  // its server is the settled primary
};

struct Roster {
  static constexpr std::size_t kMaxEntries = 20;  // the encoded value stays below 1024 bytes

  uint64_t storage_id = 0;  // 0: the cluster has had no storage
  Epoch epoch;              // changes with the set of live entries
  Incarnation last;         // that was given out
  Incarnation opened;       // the latest that is known to have a control file
  Incarnation primary;      // who owns the catalogs; may be gone
  std::vector<RosterEntry> entries;

  bool operator==(const Roster&) const = default;
  const RosterEntry* Find(Incarnation life) const;
  const RosterEntry* FindBoot(uint64_t boot) const;
  Membership ToMembership() const;
  // Fenced lives whose transactions have no outcomes yet.
  InstanceSet Unresolved() const;

  // Gives `entry` its instance and incarnation. 53400 if there is no room.
  Status Join(RosterEntry entry);
  void Fence(InstanceSet dead);
  // What the member `self` makes of its findings. An evicted one decides nothing.
  void Apply(Incarnation self, const Findings& findings);
};

std::string EncodeRoster(const Roster& roster);
// No bytes are the roster of a cluster that has had no storage.
Result<Roster> DecodeRoster(std::string_view bytes);

}  // namespace pgquorum::fusion

#include "base/pure.h"
